"""Finds the running timers that decide what happens next, which the page shows as countdowns.

After a node has failed, for example, its peers' hold timers expire first.  Then the node monitor's
grace period ends and the Node becomes NotReady, and at last its pods' tolerations end.  Such timers
also run in a healthy cluster, so one is listed only if nothing is likely to restart it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.diagnosis.core.model.obstacle import listed
from podwire.diagnosis.core.views.objects import label, machine_of
from podwire.emulator.kube.client.meta import parse_time
from podwire.map.core.scene.states import is_marked_ready
from podwire.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Container, Iterator, Mapping

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.node_state import NodeState, Session

MAX_TIMERS: Final = 12
# Keepalives are sent at least three times in a timeout, so a healthy peer is never silent for this
# share of it.
SILENT_SHARE: Final = 0.5


class Timer(NamedTuple):
    """A timer that concerns the machine with ``key``, and expires at a time in Unix seconds."""

    text: str
    key: str
    expires_at: float


def timers(
    evidence: Evidence, read_at: Mapping[str, float], grace_s: float, now: float
) -> tuple[Timer, ...]:
    """Return the running timers, starting with the next one to expire.

    ``read_at`` is when each machine's state was read, and ``grace_s`` the node monitor's grace
    period, or 0 if it is unknown.
    """
    candidates = list(_session_timers(evidence, read_at))
    if not evidence.api_error:
        candidates += _grace_periods(evidence, grace_s, now)
        candidates += _evictions(evidence)
    running = [timer for timer in candidates if timer.expires_at > now]
    running.sort(key=lambda timer: timer.expires_at)
    return tuple(running[:MAX_TIMERS])


def _session_timers(evidence: Evidence, read_at: Mapping[str, float]) -> Iterator[Timer]:
    """Yield one timer for all nodes that wait for the same peer in the same way."""
    # By the peer, its problem and the timer's name: when the timer expires on each node.
    waiting: dict[tuple[str, str, str], dict[str, float]] = {}
    for name, node in evidence.nodes.items():
        cut_off = _cut_peers(node)
        for session in node["sessions"]:
            if not session["timer"]:
                continue
            problem = _peer_problem(session, cut_off, evidence)
            if not problem:
                continue
            peer = session["peer"] or session["address"]
            expiries = waiting.setdefault((peer, problem, session["timer"]), {})
            expiries[name] = read_at[name] + session["expires_in_s"]
    for (peer, problem, timer_name), expiries in waiting.items():
        text = f"{peer} {problem}; {timer_name} on {listed(expiries)}"
        yield Timer(text, key("machine", peer), expires_at=round(min(expiries.values())))


def _cut_peers(node: NodeState) -> set[str]:
    """Return the machines to which a node's links lose every packet."""
    peers: set[str] = set()
    for link in node["links"]:
        if link["loss"] == 100:
            peers.update(link["peers"])
    return peers


def _peer_problem(session: Session, cut_off: Container[str], evidence: Evidence) -> str:
    """Return "suspect", "unreachable" or "silent" for a session's peer, or "" if it is healthy."""
    if session["state"] == "suspect":
        return "suspect"
    if not session["up"]:
        return "unreachable"
    silent_s = session["silent_for_s"]
    if silent_s <= 0:
        # A timer that messages do not restart, such as a lease's, says nothing about the peer.
        return ""
    timeout_s = silent_s + session["expires_in_s"]
    is_known_to_fail = session["peer"] in evidence.silent or session["peer"] in cut_off
    if is_known_to_fail or silent_s > SILENT_SHARE * timeout_s:
        return "silent"
    return ""


def _grace_periods(evidence: Evidence, grace_s: float, now: float) -> Iterator[Timer]:
    """Yield the time at which each Ready Node without heartbeats becomes NotReady."""
    if not grace_s:
        return
    for node in evidence.all("Node"):
        name = node["metadata"]["name"]
        lease = evidence.get("Lease", name, "kube-node-lease")
        if lease is None or not is_marked_ready(node):
            continue
        renewed_at = parse_time(lease["spec"].get("renewTime"))
        machine = machine_of(name, evidence)
        if machine in evidence.silent or now - renewed_at > SILENT_SHARE * grace_s:
            text = f"{machine} sends no heartbeat; grace period until NotReady"
            yield Timer(text, key("machine", machine), expires_at=round(renewed_at + grace_s))


def _evictions(evidence: Evidence) -> Iterator[Timer]:
    """Yield the time at which each NoExecute taint evicts its first pods."""
    for node in evidence.all("Node"):
        name = node["metadata"]["name"]
        for taint in node.get("spec", {}).get("taints") or ():
            if taint["effect"] != "NoExecute":
                continue
            tolerated = _tolerating_pods(name, taint, evidence)
            if not tolerated:
                continue
            shortest_s = min(tolerated.values())
            first_pods = [pod for pod, seconds in tolerated.items() if seconds == shortest_s]
            machine = machine_of(name, evidence)
            yield Timer(
                text=f"{machine} is tainted; eviction of {listed(first_pods, 'pods')}",
                key=key("machine", machine),
                expires_at=parse_time(taint.get("timeAdded")) + shortest_s,
            )


def _tolerating_pods(node_name: str, taint: Object, evidence: Evidence) -> dict[str, int]:
    """Return the live pods of a Node that tolerate a taint for a limited time, with that time."""
    tolerated = {}
    for pod in evidence.all("Pod"):
        if pod["spec"].get("nodeName") != node_name:
            continue
        if is_finished(pod) or pod["metadata"].get("deletionTimestamp"):
            continue
        if seconds := _tolerated_s(pod, taint):
            tolerated[label(pod)] = seconds
    return tolerated


def _tolerated_s(pod: Object, taint: Object) -> int:
    """Return for how long a pod tolerates a taint; 0 if not at all, or without a limit."""
    for toleration in pod["spec"].get("tolerations") or ():
        # The controller also takes the first one that matches.
        if _matches(toleration, taint):
            return int(toleration.get("tolerationSeconds") or 0)
    return 0


def _matches(toleration: Object, taint: Object) -> bool:
    """Return whether a toleration applies to a NoExecute taint."""
    if toleration.get("key", "") not in ("", taint["key"]):
        return False
    if toleration.get("effect", "") not in ("", "NoExecute"):
        return False
    return toleration.get("operator") == "Exists" or toleration.get("value") == taint.get("value")
