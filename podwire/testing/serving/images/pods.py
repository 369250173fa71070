"""What the manifest of a pod means for a program that replaces one of its images (pure)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.host.control.image_rules import containers_of
from podwire.emulator.host.control.program_annotations import outside_program
from podwire.emulator.kube.apimachinery.labels import from_label_selector, service_selects
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.client.meta import is_deleting, labels_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object

_INIT_AND_MAIN: Final = ("initContainerStatuses", "containerStatuses")


def container_named(pod: Object, name: str) -> Mapping[str, Any]:
    """Return the spec of a container or init container."""
    return next(each for each in containers_of(pod) if each["name"] == name)


def rule_of(pod: Object, container: str) -> str:
    """Return the name of the rule that has selected a container, or ""."""
    program = outside_program(pod, container)
    return "" if program is None else program.rule


def has_ended(pod: Object) -> bool:
    """Return whether none of a pod's containers will run again."""
    return dig(pod, "status", "phase") in ("Succeeded", "Failed")


def keeps_running(pod: Object, name: str) -> bool:
    """Return whether a container is a server or worker, unlike that of a Job or an init step."""
    if any(each["name"] == name for each in pod["spec"]["containers"]):
        return bool(pod["spec"].get("restartPolicy", "Always") == "Always")
    return container_named(pod, name).get("restartPolicy") == "Always"


def restarts_after_error(pod: Object, name: str) -> bool:
    """Return whether the kubelet starts a container again when it has failed."""
    return pod["spec"].get("restartPolicy") != "Never" or keeps_running(pod, name)


def port_of(pod: Object, name: str, given: int | None) -> int | None:
    """Return the port on which a container's program listens; ``given`` is 0 for none."""
    if given is not None:
        return given or None
    ports = container_named(pod, name).get("ports") or ()
    numbers = [each["containerPort"] for each in ports if each.get("protocol", "TCP") == "TCP"]
    # The template of a chart may give its migration the ports of its server.
    return numbers[0] if numbers and keeps_running(pod, name) else None


def not_listening(port: int) -> str:
    """Describe a program that has not opened the port of ``port_of``."""
    return f"does not listen on port {port}; pass its port as port=, or port=0 if it has none"


def pods_of(obj: Object, pods: Iterable[Object]) -> list[Object]:
    """Return those of its namespace's pods that a pod, workload or Service stands for."""
    living = [pod for pod in pods if not is_deleting(pod)]
    selector = dig(obj, "spec", "selector")
    if obj["kind"] == "Pod":
        return [pod for pod in living if pod["metadata"]["uid"] == obj["metadata"]["uid"]]
    if obj["kind"] in ("Service", "ReplicationController"):
        return [pod for pod in living if service_selects(selector, labels_of(pod))]
    parsed = from_label_selector(selector) if dig(obj, "spec", "template") else None
    return [pod for pod in living if parsed is not None and parsed.matches(labels_of(pod))]


def missing_images(pod: Object, *, can_appear: bool) -> dict[str, str]:
    """Return the images that a pod's node has not found, by container.

    If images ``can_appear``, a backoff proves nothing: the next pull may succeed.
    """
    missing = {}
    for state in (each for key in _INIT_AND_MAIN for each in dig(pod, "status", key) or ()):
        name, waiting = state["name"], dig(state, "state", "waiting") or {}
        image, message = container_named(pod, name)["image"], waiting.get("message", "")
        failures = ("ErrImagePull", *(() if can_appear else ("ImagePullBackOff",)))
        is_unknown = waiting.get("reason") in failures and "code = NotFound" in message
        is_missing = is_unknown or waiting.get("reason") == "ErrImageNeverPull"
        # The status may be older than the spec and the annotations.
        if is_missing and state.get("image") == image and not rule_of(pod, name):
            missing[name] = image
    return missing
