"""How large an input may be.  The reader stops as soon as one of these limits is exceeded."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.apps.reach.inputs.model import group_of
from podwire.emulator.base.files.yaml_limits import MIB, Budget
from podwire.emulator.kube.client.meta import controller_of, is_deleting

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

# All nodes and pods run in one process, and each node follows every pod.
MAX_WORKLOADS: Final = 2000
MAX_PODS: Final = 6000
# The objects of all inputs, of any kind.  Kubernetes supports 150,000 pods in a cluster.
MAX_OBJECTS: Final = 200_000
# Of all inputs.  A pod in a dump has about 1,000 values, and most other kinds are not kept.
MAX_VALUES: Final = 25_000_000
MAX_BYTES: Final = 1024 * MIB
ADVICE: Final = "pass fewer namespaces"
# Without an owner, each of these is a workload.  ReplicaSets and Jobs may be revisions of one.
_TOP_KINDS: Final = ("Deployment", "StatefulSet", "DaemonSet", "CronJob")


def new_budget() -> Budget:
    """Return the budget of all inputs."""
    return Budget(
        max_objects=MAX_OBJECTS, max_values=MAX_VALUES, max_bytes=MAX_BYTES, advice=ADVICE
    )


class Census:
    """Counts the pods and workloads that the cluster will certainly have; the plan may add more."""

    def __init__(self) -> None:
        self._pods: set[tuple[str, ...]] = set()
        self._workloads: set[tuple[str, ...]] = set()

    def add(self, key: tuple[str, ...], obj: Object) -> None:
        """Count a valid object, which replaces an earlier one with its key."""
        self._pods.discard(key)
        self._workloads.discard(key)
        if obj["kind"] == "Pod" and not is_finished(obj) and not is_deleting(obj):
            self._pods.add(key)
        is_top = obj["kind"] in _TOP_KINDS and group_of(obj) in ("apps", "batch")
        if is_top and not controller_of(obj):
            self._workloads.add(key)

    def excess(self) -> str:
        """Return which limit is exceeded and what to do, or ""."""
        if len(self._pods) > MAX_PODS:
            return f"the input has too many pods, the limit is {MAX_PODS}; {ADVICE}"
        if len(self._workloads) > MAX_WORKLOADS:
            return f"the input has too many workloads, the limit is {MAX_WORKLOADS}; {ADVICE}"
        return ""
