"""The registry of controllers.

A controller is a package with two files:

- ``core.py`` decides.  Its functions take objects as the API server has them, and the time where
  they need it, and return a ``Plan`` of actions (``shared/core/actions.py``).  It is pure: no
  clock, no randomness, no I/O; a contract in pyproject.toml checks that of everything called
  ``core``.  If it grows, it becomes a package ``core/``.
- ``loop.py`` acts.  It notes keys when objects change, and for each key hands what its informers
  know to the core and carries the plan out.  It defines the controller's record last::

      class PodCounter:
          def __init__(self, context: ControllerContext) -> None:
              self._context = context
              self._namespaces = context.informer(NAMESPACES)
              self._pods = context.informer(PODS)
              queue = context.queue(self._reconcile)
              self._pods.add_handler(adds_to(queue, namespace_of))

          async def _reconcile(self, name: str) -> float | None:
              namespace = self._namespaces.lister.get("", name)
              plan = plan_count(namespace, self._pods.lister.list(name))
              return await self._context.carry_out(plan)


      CONTROLLER = ControllerRecord(
          "pod-counter", PodCounter, informers=(NAMESPACES, PODS), events=("Counted",)
      )

To add one, write the package and name it in ``CONTROLLERS``.  Controllers do not import each other:
they meet in the API server.  Common code is in ``shared``: ``OwnedPods`` for whatever creates pods
from a template, ``claim`` for other dependents, ``ServicePods`` for what follows the pods behind
Services, ``Kinds`` for what deals with every kind that is served.  A setting goes into
``ControllersConfig``.

A controller of another package is named by its module: ``ControllersConfig(…, controllers=(
*CONTROLLERS, "my_package.pod_counter"))`` runs that module's ``CONTROLLER`` in addition.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.record import ControllerRecord

CONTROLLERS: Final = (
    "replicaset",
    "replicationcontroller",
    "deployment",
    "daemonset",
    "statefulset",
    "job",
    "cronjob",
    "disruption",
    "horizontalpodautoscaler",
    "endpoints",
    "endpointslice",
    "endpointslicemirroring",
    "notemulated",
    "loadbalancer",
    "announcer",
    "ingress",
    "gateway",
    "persistentvolume",
    "ephemeralvolume",
    "pvcprotection",
    "pvprotection",
    "nodeipam",
    "nodelifecycle",
    "tainteviction",
    "podgc",
    "serviceaccount",
    "serviceaccounttoken",
    "rootcacertpublisher",
    "certificatesigningrequest",
    "clusterdns",
    "clusterroleaggregation",
    "resourcequota",
    "namespace",
    "garbagecollector",
)
# It runs in addition if nodes are started separately, and so in no particular order.
DNS_SPREAD: Final = "dnsspread"
# Those that run beside the real controller manager, in place of add-ons and a cloud provider.
ADD_ON_CONTROLLERS: Final = (
    "clusterdns",
    "loadbalancer",
    "announcer",
    "ingress",
    "gateway",
    "persistentvolume",
    "podcidr",
    "notemulated",
)


def load(name: str) -> ControllerRecord:
    """Import one controller; UsageError for a module that is missing or has no record."""
    try:
        module = import_module(name if "." in name else f"{__package__}.{name}.loop")
    except ModuleNotFoundError as error:
        raise UsageError(f"controller {name}: {error}") from error
    record: ControllerRecord | None = getattr(module, "CONTROLLER", None)
    if record is None:
        raise UsageError(f"controller {name}: {module.__name__} has no CONTROLLER")
    return record
