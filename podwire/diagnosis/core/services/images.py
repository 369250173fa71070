"""Reports unavailable images: the pods that wait for them, and the stand-ins that replace them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, reworded
from podwire.diagnosis.core.model.groups import by_key
from podwire.diagnosis.core.services.containers import LOAD_IMAGE, container_statuses
from podwire.diagnosis.core.views.objects import containers_of, label, listed, port_numbers, subject
from podwire.emulator.base.commands import advise
from podwire.emulator.host.oci.core.references import STAND_IN_DIGEST

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence, Object

_LIMITS: Final = "a stand-in only responds to plain HTTP and echoes UDP"


def with_pulls_merged(findings: Sequence[Finding]) -> list[Finding]:
    """Merge the failed pulls that have the same remedy; each pod becomes an effect.

    A pod whose image was edited has another remedy, which undoes that edit.
    """
    by_remedy = by_key((e.remedy, e) for e in findings if e.kind == FindingKind.POD_IMAGE)
    result = []
    for finding in findings:
        if finding.kind != FindingKind.POD_IMAGE:
            result.append(finding)
        elif pulls := by_remedy.pop(finding.remedy, None):
            result.append(_as_one(pulls))
    return result


def _as_one(pulls: Sequence[Finding]) -> Finding:
    """Return one finding for several pods, with the first as its subject."""
    pods = {pull.subject for pull in pulls}
    if len(pods) == 1:
        return pulls[0]
    effects = [pull.cause for pull in pulls]
    for pull in pulls:
        effects += [effect for effect in pull.effects if effect not in pull.cause]
    return reworded(pulls[0], f"{len(pods)} pods cannot pull their images.", effects=tuple(effects))


def stand_in_remedy() -> str:
    """Return how to replace a stand-in with the program that the user wants."""
    return advise(
        f"{LOAD_IMAGE} and recreate the pod, or use a built-in image",
        in_browser="Use a built-in image",
    )


def check_stand_ins(evidence: Evidence) -> Iterator[Finding]:
    """Yield one note about all pods in which a stand-in replaces an unavailable image."""
    pods = list(filter(_stand_ins, evidence.all("Pod")))
    if not pods:
        return
    noun = "pod" if len(pods) == 1 else "pods"
    cause = f"Stand-ins replace unavailable images in {noun} {listed(map(label, pods))}; {_LIMITS}"
    about = subject("Pod", pods[0])
    yield Finding(
        FindingKind.STAND_IN, Depth.WORKLOAD, cause, stand_in_remedy(), about, is_note=True
    )


def stand_in_notes(attempt: Attempt, evidence: Evidence) -> list[str]:
    """Return a note for each unavailable image in the pods that a trace has connected to."""
    notes: dict[str, str] = {}
    for hop in filter(None, (attempt, attempt.backend, *attempt.onward)):
        for exchange in hop.made_for("connect"):
            pod = evidence.pods_by_address.get(exchange.endpoint or exchange.address)
            if pod is None or exchange.failed:
                continue
            for container in _stand_ins(pod):
                image = container["image"]
                note = f"pod {label(pod)} runs a stand-in for the unavailable image {image}"
                notes.setdefault(image, f"{note}; {_LIMITS}")
    return list(notes.values())


def missing_image(pod: Object, port: int) -> str:
    """Return the unavailable image that might have served a port of a pod, or "".

    If some containers declare the port, only those count.
    """
    is_declared = any(port in port_numbers(container) for container in containers_of(pod))
    for container in _stand_ins(pod):
        if not is_declared or port in port_numbers(container):
            return str(container["image"])
    return ""


def _stand_ins(pod: Object) -> list[Object]:
    """Return the containers that run a stand-in because their image is unavailable."""
    names = {status["name"] for status in container_statuses(pod) if _runs_stand_in(status)}
    return [container for container in containers_of(pod) if container["name"] in names]


def _runs_stand_in(status: Object) -> bool:
    is_running = "running" in status.get("state", {})
    return is_running and status.get("imageID", "").endswith(STAND_IN_DIGEST)
