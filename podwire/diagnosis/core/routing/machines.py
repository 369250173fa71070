"""Finds the machines and servers that are down or slow.

A *machine* is an emulated node, client, router or server.  A *host* is a real computer that runs
some of them; only a cluster that spans several hosts can lose one.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import (
    Depth,
    FindingKind,
    about_machine,
    with_effect,
)
from podwire.diagnosis.core.model.obstacle import (
    API_SERVER,
    ETCD,
    Breaks,
    Obstacle,
    listed,
)
from podwire.diagnosis.core.views.places import is_router
from podwire.emulator.base.commands import Command, log_of, suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import capitalized
from podwire.emulator.host.control.supervisor_messages import (
    AFTER_DEMO,
    has_exited,
    remedy_of,
    replica_remedy,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.base.tls.failures import TlsFailure
    from podwire.emulator.host.control.supervisor_messages import Outage

# The states of a machine that are failures, each with its predicate.
_FAILED_STATES: Final = {"crashed": "has crashed", "powered-off": "has no power", "hung": "hangs"}
_SERVER_LABELS: Final = {API_SERVER: "The API server", ETCD: "etcd"}
_SERVER_CONSEQUENCES: Final = {
    API_SERVER: "pods, Services and their rules on nodes are not updated",
    ETCD: "no change of an object, a subnet or a route can be stored",
}


def failed_machines(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the nodes and servers that do not respond, or only slowly."""
    silent = {**dict.fromkeys(evidence.outages, ""), **evidence.silent}
    for server in _SERVER_LABELS:
        if _state_of(evidence, server) in _FAILED_STATES:
            silent[server] = ""

    # The API server cannot work without etcd, so the failure of either explains its error.
    if evidence.api_error and API_SERVER not in silent and ETCD not in silent:
        if evidence.api_tls_failure is not None:
            yield _failed_tls(evidence.api_tls_failure)
        elif not _is_caller_disconnected(evidence):
            silent[API_SERVER] = evidence.api_error

    for host, silence in evidence.lost.items():
        names = [name for name in evidence.hosts if evidence.hosts[name] == host]
        if names:
            yield _lost_host(host, silence, names)
    for name, reason in silent.items():
        if not _is_silence_explained(evidence, name):
            yield _silent_machine(evidence, name, reason)
    for name, pause_s in evidence.slow.items():
        yield _slow_machine(name, pause_s)


def _is_caller_disconnected(evidence: Evidence) -> bool:
    """Return whether the diagnosis itself runs in a container that has lost its network."""
    states = {outage["state"] for outage in evidence.outages.values()}
    return "disconnected" in states and "Network is unreachable" in evidence.api_error


def _state_of(evidence: Evidence, name: str) -> str:
    """Return a machine's state in the topology; an unknown machine counts as running."""
    machine = evidence.topology.by_name.get(name)
    return machine.state if machine else "running"


def _is_silence_explained(evidence: Evidence, name: str) -> bool:
    """Return whether a machine's silence is normal, or is covered by another finding."""
    if name in evidence.outages:
        return False
    if name in evidence.starting and name not in _SERVER_LABELS:
        return True
    return name in evidence.slow or evidence.hosts.get(name) in evidence.lost


def _silent_machine(evidence: Evidence, name: str, reason: str) -> Obstacle:
    """Return the obstacle of a machine that does not respond; ``reason`` is the caller's error."""
    if is_router(evidence, name):
        label = f"Router {name}"
        consequence = "it forwards no packets"
    else:
        label = _SERVER_LABELS.get(name, name)
        consequence = _SERVER_CONSEQUENCES.get(name, "it and its pods are unreachable")

    state = _state_of(evidence, name)
    predicate = _FAILED_STATES.get(state)
    if outage := evidence.outages.get(name):
        predicate = outage["problem"]
        remedy = _how_to_end(outage, evidence, name)
    elif predicate and name in evidence.healable:
        remedy = Remedy("Restore it", suggest("heal", name))
    elif name == API_SERVER and (outage := evidence.program_outages.get("kube-apiserver")):
        predicate, remedy = outage["problem"], remedy_of(outage)
    else:
        remedy = _how_to_restart(evidence, name)

    finding = about_machine(
        FindingKind.MACHINE_DOWN,
        Depth.MACHINE,
        name,
        problem=f"{label} {predicate or 'does not respond'}",
        so=consequence,
        remedy=remedy,
    )
    if not predicate:
        finding = with_effect(finding, reason)
    return Obstacle(finding, Breaks.EVERYTHING, nodes=frozenset([name]))


def _how_to_restart(evidence: Evidence, name: str) -> str:
    """Return the remedy for a process that no injected fault has stopped."""
    log = log_of(name, is_supervised=evidence.is_supervised)
    if evidence.is_supervised:
        return Remedy("Start or resume its process; its log may say why", log)
    return f"Start or resume its process, or wait if it is starting or busy; for its log, {log}"


def _how_to_end(outage: Outage, evidence: Evidence, name: str) -> str:
    """Return the remedy for an outage; its command comes last, where scripts expect it."""
    if outage["advice"] == AFTER_DEMO:
        return remedy_of(outage)
    alternatives, exception = [], ""
    if "recreate" in outage:
        advice = "if it no longer exists, set the PODWIRE_ variables of the first 'up', and run"
        alternatives.append(Remedy(advice, outage["recreate"]))
    node = outage.get("node_name", name)
    if has_exited(outage) and evidence.get("Node", node) is not None:
        if outage.get("is_replica"):
            return replica_remedy(outage, node)
        delete = Command("kubectl delete node", (node,))
        alternatives.append(Remedy("if you removed the node on purpose", delete))
    elif has_exited(outage) and evidence.api_error and name not in _SERVER_LABELS:
        # Only the API server knows whether its Node object was deleted.
        exception = "you removed the node on purpose"
    advice, command = outage["advice"], outage["command"]
    return Remedy(advice, command, alternatives=alternatives, exception=exception)


def _slow_machine(name: str, pause_s: float) -> Obstacle:
    label = _SERVER_LABELS.get(name, name)
    finding = about_machine(
        FindingKind.MACHINE_SLOW,
        Depth.MACHINE,
        name,
        problem=f"{label} is slow: it pauses for {pause_s:g} s at a time, which delays its replies",
        remedy=Remedy("Restore it", suggest("heal", name)),
    )
    return Obstacle(finding, Breaks.NOTHING, nodes=frozenset([name]))


def _failed_tls(failure: TlsFailure) -> Obstacle:
    """Return the obstacle of an API server that is running, but with which TLS fails."""
    finding = about_machine(
        FindingKind.MACHINE_DOWN,
        Depth.MACHINE,
        API_SERVER,
        problem=f"The API server is unavailable because {failure.problem}",
        so="clients cannot connect to it",
        remedy=failure.remedy,
    )
    return Obstacle(finding, Breaks.EVERYTHING, nodes=frozenset([API_SERVER]))


def _lost_host(host: str, silence: str, names: Sequence[str]) -> Obstacle:
    """Return one obstacle for all machines of a lost host.

    ``silence`` is a clause such as "machine c has not responded for 12 s".
    """
    unreachable = []
    remedy = "Check that machine's network, and start Podwire there again"
    if API_SERVER in names:
        unreachable.append("the API server")
        remedy += "."
    else:
        remedy = Remedy(f"{remedy}, or remove it", suggest("machines remove", host))
    nodes = [name for name in names if name not in _SERVER_LABELS]
    if nodes:
        unreachable.append(f"the pods of {listed(nodes)}")

    finding = about_machine(
        FindingKind.MACHINE_LOST,
        Depth.MACHINE,
        names[0],
        problem=capitalized(silence),
        so=f"nothing reaches {' or '.join(unreachable)}",
        remedy=remedy,
    )
    return Obstacle(finding, Breaks.EVERYTHING, nodes=frozenset(names))
