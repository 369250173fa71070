"""Follows Kubernetes' cluster-wide policies, and converts each one when it changes (shell)."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING

from podwire.agents.calico.kubecontrollers.core.cluster_policies import global_policy
from podwire.agents.calico.kubecontrollers.core.mirroring import Source
from podwire.agents.calico.kubecontrollers.warning_events import MAX_MESSAGE, REASON
from podwire.agents.calico.resources.kinds import name_of
from podwire.emulator.kube.client.meta import object_reference
from podwire.emulator.kube.cluster_policy.kinds import RESOURCES
from podwire.emulator.kube.cluster_policy.validation import errors, unenforced

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.events import EventRecorder
    from podwire.emulator.kube.client.informer import SharedInformers
    from podwire.emulator.kube.client.resource import Resource


class ClusterPolicies:
    """``converted`` has the GlobalNetworkPolicy of each policy."""

    def __init__(self, informers: SharedInformers, recorder: EventRecorder) -> None:
        self.converted: dict[Source, Object] = {}
        self.on_change: Callable[[Source], None] = lambda source: None
        self._recorder = recorder
        for each in RESOURCES:
            informers.informer(each).add_handler(functools.partial(self._changed, each))

    def _changed(self, kind: Resource, event: str, old: Object | None, new: Object | None) -> None:
        if old and new and old.get("spec") == new.get("spec"):
            return
        source = Source(kind.kind, "", name_of(new or old or {}))
        self.converted.pop(source, None)
        if new is not None:
            # Releases before 0.3.0 stored these objects without validating them.
            invalid = [f"this policy has no effect: {each}" for each in errors(new)]
            if not invalid:
                self.converted[source] = global_policy(new)
            if message := "; ".join(invalid or unenforced(new))[:MAX_MESSAGE]:
                self._recorder.event_about(object_reference(new, kind), "Warning", REASON, message)
        self.on_change(source)
