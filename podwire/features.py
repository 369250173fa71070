"""The features whose code is loaded on first use, and the modules through which they are entered.

Imports are most of a cluster's start.  Code that every cluster runs therefore refers to such a
module without importing it::

    if TYPE_CHECKING:
        from podwire.diagnosis import tracer
    else:
        tracer = features.deferred("diagnosis.tracer")

The first use can happen in the middle of a simulation, or in the context of a served pod.  So a
feature's import must only define things: it may not read a clock, random numbers or the
environment.  A process calls ``load`` before it forks, and where a pause would distort real time.
"""

from __future__ import annotations

from importlib import import_module
from typing import Any, Final

# The entry modules of each feature, below ``podwire``.
FEATURES: Final = {
    # With the first trace, diagnosis or list of changes.
    "diagnosis": (
        "diagnosis.all_changes",
        "diagnosis.core.packets.flooding",
        "diagnosis.lasting_findings",
        "diagnosis.matrix",
        "diagnosis.tracer",
    ),
    # With the first failure of a test.
    "reports": ("testing.report.builder", "testing.report.observation"),
    # With the first search, replay or schedule under pytest.
    "search": ("testing.plugin.fault_search", "testing.plugin.regression"),
    # With a test's first manifest or schedule.
    "yaml": ("emulator.kube.manifests.collector", "testing.schedule"),
    # With the first object of the controller's kind.  The loops start with the cluster, so that the
    # order of watches and tasks does not depend on what is loaded.
    "controllers": (
        "agents.controllers.cronjob.core",
        "agents.controllers.daemonset.core",
        "agents.controllers.disruption.core",
        "agents.controllers.horizontalpodautoscaler.core.plan",
        "agents.controllers.job.core.plan",
        "agents.controllers.job.core.pods",
        "agents.controllers.statefulset.core",
    ),
    # With the first Gateway or route.
    "gateway": ("agents.controllers.gateway.reconciler",),
    # With the first viewer or probe.
    "map": (
        "map.core.events",
        "map.core.frame",
        "map.core.probe.legs",
        "map.core.probe.overlay",
        "map.core.probe.report",
        "map.packets",
        "map.poller",
        "map.protocol",
    ),
}


class _DeferredModule:
    """Stands for a module, and imports it when one of its public names is used."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, attribute: str) -> Any:
        if attribute.startswith("_"):  # tools that inspect all globals must not load the feature
            raise AttributeError(attribute)
        return getattr(import_module(self._name), attribute)


def deferred(module: str) -> Any:
    """Return a stand-in for an entry module of ``FEATURES``."""
    if not any(module in entries for entries in FEATURES.values()):
        raise LookupError(f"{module} is not the entry of a feature; add it to {__name__}.FEATURES")
    return _DeferredModule(f"podwire.{module}")


def load(*features: str) -> None:
    """Import these features now."""
    for feature in features:
        for module in FEATURES[feature]:
            import_module(f"podwire.{module}")
