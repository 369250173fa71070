"""The pods behind Services.

Finding a pod's Services is linear in its labels, and finding a Service's pods is linear in the pods
with one of its labels, regardless of the size of the cluster.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.agents.controllers.shared.core.backends import SeenPods, is_headless, wants_zone_shares
from podwire.agents.controllers.shared.core.pods import is_ready
from podwire.agents.controllers.shared.core.trigger_times import TriggerTimes
from podwire.emulator.kube.apimachinery.labels import has_labels
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import key_of, labels_of
from podwire.emulator.kube.client.resource import PODS, SERVICES

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.workqueue import WorkQueue


# The index of Services by one label of their selector, and that of pods by each of their labels.
SELECTOR_INDEX = "selector"
LABEL_INDEX = "label"
UNREADY_INDEX = "label, not ready"


class ServicePods:
    """Finds them, and adds a Service's key to a queue when it or its endpoints change."""

    def __init__(
        self,
        context: ControllerContext,
        queue: WorkQueue,
        on_change: Callable[[str, str], None] = lambda service, pod: None,
    ) -> None:
        """``on_change`` receives the Service's key and the pod's name, "" if it is the Service."""
        self._queue = queue
        self._on_change = on_change
        self._services = context.informer(SERVICES)
        self._pods = context.informer(PODS)
        self._services.add_index(SELECTOR_INDEX, by_selector)
        self._pods.add_index(LABEL_INDEX, by_label)
        self._pods.add_index(UNREADY_INDEX, _unready_by_label)
        self._services.add_handler(self._on_service)
        self._pods.add_handler(self._on_pod)
        # The pods that were seen behind each Service.
        self._seen: dict[str, SeenPods] = {}
        self.trigger_times = TriggerTimes()

    def _on_service(self, event: str, old: Object | None, new: Object | None) -> None:
        if old is not None and new is not None and _wanted_part(old) == _wanted_part(new):
            return
        service = new if new is not None else old
        assert service is not None
        if new is None:
            self._seen.pop(key_of(service), None)
            self.trigger_times.forget(key_of(service))
        self._on_change(key_of(service), "")
        self._queue.add(key_of(service))

    def seen(self, key: str) -> SeenPods:
        """The pods that were seen behind a Service; new for one that does not exist."""
        if self.service(key) is None:
            return SeenPods()
        return self._seen.setdefault(key, SeenPods())

    def _on_pod(self, event: str, old: Object | None, new: Object | None) -> None:
        # A pod without an address is no endpoint: most changes of pods that start are irrelevant.
        addressed = [pod for pod in (old, new) if pod is not None and _has_address(pod)]
        if len(addressed) == 2 and _endpoint_part(addressed[0]) == _endpoint_part(addressed[1]):
            return
        for pod in addressed:
            for value in by_label(pod):
                for service in self._services.lister.by_index(SELECTOR_INDEX, value):
                    if _selects(service, pod):
                        key = key_of(service)
                        self.trigger_times.pod_changed(key, old, new)
                        self._on_change(key, name_of(pod))
                        self._queue.add(key)

    def service(self, key: str) -> Object | None:
        """The Service of a key, None if there is none."""
        return self._services.lister.get_by_key(key)

    def services(self) -> Iterable[Object]:
        """All Services."""
        return self._services.lister.list()

    def of(self, service: Object | None) -> list[Object]:
        """The pods a Service selects; none for one without a selector."""
        if service is None or not (values := by_selector(service)):
            return []
        pods = self._pods.lister.by_index(LABEL_INDEX, values[0])
        if len(service["spec"]["selector"]) == 1:
            return pods
        return [pod for pod in pods if _selects(service, pod)]

    def among(self, service: Object, names: Iterable[str]) -> list[Object]:
        """Those of the pods with these names that a Service selects."""
        namespace = namespace_of(service)
        pods = (self._pods.lister.get(namespace, name) for name in names)
        return [pod for pod in pods if pod is not None and _selects(service, pod)]

    def are_ready(self, key: str) -> bool:
        """Whether all pods behind a Service are ready."""
        service = self.service(key)
        if service is None or not (values := by_selector(service)):
            return True
        others = self._pods.lister.in_index(UNREADY_INDEX, values[0])
        return not any(_selects(service, pod) for pod in others)


def _selects(service: Object, pod: Object) -> bool:
    return has_labels(labels_of(pod), service["spec"]["selector"])


def by_selector(service: Object) -> tuple[str, ...]:
    """The first label of a Service's selector, as ``by_label`` writes it."""
    selector = service["spec"].get("selector")
    if not selector:
        return ()
    name, value = min(selector.items())
    return (f"{namespace_of(service)}/{name}={value}",)


def by_label(pod: Object) -> list[str]:
    """All labels of a pod, with its namespace."""
    namespace = namespace_of(pod)
    return [f"{namespace}/{name}={value}" for name, value in labels_of(pod).items()]


def _unready_by_label(pod: Object) -> list[str]:
    return [] if is_ready(pod) else by_label(pod)


def _has_address(pod: Object) -> bool:
    return bool((pod.get("status") or {}).get("podIP"))


def _wanted_part(service: Object) -> tuple[Any, ...]:
    """The fields of a Service that its endpoints depend on.

    A Service with many pods may get another port or address without a look at them.
    """
    meta, spec = service["metadata"], service["spec"]
    ports = [
        (each.get("name"), each.get("protocol"), each.get("targetPort") or each["port"],
         each.get("appProtocol"))
        for each in spec.get("ports") or ()
    ]  # fmt: skip
    return (
        meta.get("uid"),
        meta.get("labels"),
        bool(meta.get("deletionTimestamp")),
        ports,
        spec.get("selector"),
        spec.get("ipFamilies"),
        spec.get("type") == "ExternalName",
        is_headless(service),
        spec.get("publishNotReadyAddresses"),
        spec.get("trafficDistribution"),
        wants_zone_shares(service),
    )


def _endpoint_part(pod: Object) -> tuple[Any, ...]:
    """The fields of a pod that endpoints depend on."""
    status, meta = pod.get("status") or {}, pod["metadata"]
    ready = [c.get("status") for c in status.get("conditions") or () if c.get("type") == "Ready"]
    return (
        meta.get("uid"),
        status.get("podIP"),
        status.get("podIPs"),
        status.get("phase"),
        ready,
        meta.get("labels"),
        bool(meta.get("deletionTimestamp")),
        pod["spec"].get("nodeName"),
    )
