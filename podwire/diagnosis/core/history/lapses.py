"""Describes the containers, sessions and servers that the nodes have seen go down and up."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.history.losses import histories
from podwire.diagnosis.core.history.periods import Period, merged
from podwire.diagnosis.core.model.finding import Depth, FindingKind, Subject
from podwire.diagnosis.core.services.containers import PodProblem, killing_probe
from podwire.diagnosis.core.services.kubelet_probes import with_listeners
from podwire.diagnosis.core.views.objects import kubectl, label, last_warning, subject
from podwire.emulator.base.commands import reading_log
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.client.meta import is_deleting

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.evidence import Entries, Evidence, Object
    from podwire.emulator.base.lapses import LapseRecord

_RESTARTED: Final = "restarted"
_SESSIONS: Final = {
    "BGP": "BGP session with",
    "member": "gossip member",
    "mesh": "Weave connection to",
    "server": "connection to",
}


class Lapsing(NamedTuple):
    """A thing that has been down, with the words for that."""

    subject: Subject
    node: str
    peer: str
    depth: Depth
    periods: list[Period]
    # "Pod web" and "become unready", for "Pod web has become unready 3 times".
    name: str
    participle: str
    # A clause, or "".
    why: str
    remedy: str

    @property
    def is_restart(self) -> bool:
        """Whether it is a container that has ended, and has not only become unready."""
        return self.participle == _RESTARTED


def lapsing_things(evidence: Evidence) -> Sequence[Lapsing]:
    """Return everything that has lapsed and still exists."""
    return (evidence.origin or evidence).derived(_lapsing_things)


def _lapsing_things(evidence: Evidence) -> list[Lapsing]:
    things = []
    for name, history in histories(evidence):
        for record in history["lapses"]:
            periods = merged(Period(*ages) for ages in record["ages"])
            if not periods:
                continue
            if record["kind"] in _SESSIONS:
                things.append(_session(name, record, periods, evidence))
            elif thing := _container(name, record, periods, evidence):
                things.append(thing)
    # A container that is restarted also becomes unready, so its restarts come first.
    return sorted(things, key=lambda thing: not thing.is_restart)


def last_injection_s(evidence: Evidence) -> float:
    """Return the age of the last injection or healing of a fault; 0 while one is active."""
    ages = [math.inf if evidence.last_fault_s is None else evidence.last_fault_s]
    for _, history in histories(evidence):
        ages.append(history["now"] - history["faulty_until"])
    return min(ages)


def _session(node: str, record: LapseRecord, periods: list[Period], evidence: Evidence) -> Lapsing:
    peer = record["subject"]
    article = "the " if peer.endswith(" server") else ""
    advice = "Find out what interrupts it in the node's log"
    return Lapsing(
        subject=Subject("Machine", node),
        node=node,
        peer=peer,
        depth=Depth.SESSION,
        periods=periods,
        name=f"{node}'s {_SESSIONS[record['kind']]} {article}{peer}",
        participle="gone down",
        why=f"the last error was {quoted(record['detail'])}" if record["detail"] else "",
        remedy=reading_log(advice, node, is_supervised=evidence.is_supervised),
    )


def _index_pod_uids(evidence: Evidence) -> Entries:
    for pod in evidence.all("Pod"):
        yield pod["metadata"].get("uid"), pod


def _container(
    node: str, record: LapseRecord, periods: list[Period], evidence: Evidence
) -> Lapsing | None:
    """Describe a container's lapses; None for an init container, a job or a deleted pod."""
    uid, _, name = record["subject"].partition("/")
    for pod in evidence.find(_index_pod_uids, uid):
        if is_deleting(pod) or not _runs_forever(pod, name):
            continue
        describe = _restarts if record["kind"] == "run" else _unreadiness
        participle, why, remedy = describe(pod, name, record["detail"], evidence)
        about, noun = subject("Pod", pod), f"Pod {label(pod)}"
        return Lapsing(about, node, "", Depth.WORKLOAD, periods, noun, participle, why, remedy)
    return None


def _runs_forever(pod: Object, name: str) -> bool:
    for container in items(pod, "spec", "initContainers"):
        if container["name"] == name:
            return bool(container.get("restartPolicy") == "Always")
    is_job = any(owner["kind"] == "Job" for owner in items(pod, "metadata", "ownerReferences"))
    return not is_job and pod["spec"].get("restartPolicy") != "Never"


def _restarts(pod: Object, name: str, detail: str, evidence: Evidence) -> tuple[str, str, str]:
    """Return the participle, the reason and the remedy for a container that has been restarted."""
    if "liveness probe" in last_warning(pod, evidence, "Killing", container=name):
        why = _failed_probe(pod, name, "liveness", evidence)
        advice = f"Correct the livenessProbe of container {name}, or the server."
        problem = PodProblem(FindingKind.POD_PROBE, why, Remedy(advice, purpose="guess"))
        if probe := killing_probe(pod, name, evidence):
            problem = with_listeners(problem, probe, evidence)
        return _RESTARTED, problem.predicate, problem.remedy
    log = kubectl("logs", pod, "", "-c", name, "--previous")
    return _RESTARTED, f"its container {name} ends with {detail}", Remedy("Read its last log", log)


def _unreadiness(pod: Object, name: str, detail: str, evidence: Evidence) -> tuple[str, str, str]:
    """Return the participle, the reason and the remedy for a failed readiness probe."""
    remedy = Remedy(
        f"Correct what the readinessProbe of container {name} tests, or raise its "
        f"failureThreshold; see",
        kubectl("describe", pod, "pod"),
    )
    return "become unready", _failed_probe(pod, name, "readiness", evidence), remedy


def _failed_probe(pod: Object, name: str, kind: str, evidence: Evidence) -> str:
    why = f"the {kind} probe of its container {name} fails"
    message = last_warning(pod, evidence, "Unhealthy", container=name)
    reported_kind, _, output = message.partition(" probe failed:")
    if reported_kind.lower() == kind and output.strip():
        return f"{why} ({quoted(output)})"
    return why
