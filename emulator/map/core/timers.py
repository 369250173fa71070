"""Finds the running timers that decide what happens next."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.emulator.diagnosis.core.objects import label, machine_of
from podwire.emulator.diagnosis.core.obstacle import listed
from podwire.emulator.kube.client.meta import parse_time
from podwire.emulator.map.core.scene.inventory import is_marked_ready
from podwire.emulator.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object

MAX_TIMERS: Final = 12
# Keepalives are sent at least three times in a timeout, so a healthy peer is never silent so long.
SILENT_SHARE: Final = 0.5


class Timer(NamedTuple):
    """A timer that expires at a time in Unix seconds."""

    text: str
    key: str
    expires_at: float


def timers(
    evidence: Evidence, read_at: Mapping[str, float], grace_s: float, now: float
) -> tuple[Timer, ...]:
    """Return the timers, the next to expire first.

    ``read_at`` is when each machine's state was read, and ``grace_s`` the node monitor's grace
    period, or 0 if it is unknown.
    """
    found = list(_sessions(evidence, read_at))
    if not evidence.api_error:
        found += (*_grace_periods(evidence, grace_s, now), *_evictions(evidence))
    running = (each for each in found if each.expires_at > now)
    return tuple(sorted(running, key=lambda each: each.expires_at)[:MAX_TIMERS])


def _sessions(evidence: Evidence, read_at: Mapping[str, float]) -> Iterator[Timer]:
    groups: dict[tuple[str, str, str], dict[str, float]] = {}
    for name, node in evidence.nodes.items():
        cuts = [link for link in node["links"] if link["loss"] == 100]
        cut = {peer for link in cuts for peer in link["peers"]}
        for session in node["sessions"]:
            peer, silent_s = session["peer"], session["silent_for_s"]
            left_s = session["expires_in_s"]
            # A timer that messages do not restart, such as a lease's, says nothing of the peer.
            is_silent = silent_s > 0 and (
                peer in evidence.silent
                or peer in cut
                or silent_s > SILENT_SHARE * (silent_s + left_s)
            )
            is_suspect = session["state"] == "suspect"
            if session["timer"] and (is_silent or is_suspect or not session["up"]):
                state = "silent" if session["up"] and is_silent else "unreachable"
                ident = (peer or session["address"], "suspect" if is_suspect else state)
                groups.setdefault((*ident, session["timer"]), {})[name] = read_at[name] + left_s
    for (peer, state, timer), ends in groups.items():
        text = f"{peer} {state}; {timer} on {listed(ends)}"
        yield Timer(text, key("machine", peer), round(min(ends.values())))


def _grace_periods(evidence: Evidence, grace_s: float, now: float) -> Iterator[Timer]:
    if not grace_s:
        return
    for node in evidence.all("Node"):
        name = node["metadata"]["name"]
        lease = evidence.get("Lease", name, "kube-node-lease")
        if lease is None or not is_marked_ready(node):
            continue
        renewed_at, machine = parse_time(lease["spec"].get("renewTime")), machine_of(name, evidence)
        if machine in evidence.silent or now - renewed_at > SILENT_SHARE * grace_s:
            text = f"{machine} sends no heartbeat; grace period until NotReady"
            yield Timer(text, key("machine", machine), round(renewed_at + grace_s))


def _evictions(evidence: Evidence) -> Iterator[Timer]:
    for node in evidence.all("Node"):
        name, taints = node["metadata"]["name"], node.get("spec", {}).get("taints") or ()
        for taint in (each for each in taints if each["effect"] == "NoExecute"):
            limits = {
                label(pod): seconds
                for pod in evidence.all("Pod")
                if pod["spec"].get("nodeName") == name
                and not (is_finished(pod) or pod["metadata"].get("deletionTimestamp"))
                and (seconds := _tolerated_s(pod, taint))
            }
            if limits:
                first_s, machine = min(limits.values()), machine_of(name, evidence)
                pods = listed([pod for pod, each in limits.items() if each == first_s], "pods")
                at = parse_time(taint.get("timeAdded")) + first_s
                yield Timer(
                    f"{machine} is tainted; eviction of {pods}", key("machine", machine), at
                )


def _tolerated_s(pod: Object, taint: Object) -> int:
    """Return for how long a pod tolerates a taint; 0 if not at all, or without a limit."""
    limits = [
        each["tolerationSeconds"]
        for each in pod["spec"].get("tolerations") or ()
        if each.get("key", "") in ("", taint["key"])
        and each.get("effect", "") in ("", "NoExecute")
        and (each.get("operator") == "Exists" or each.get("value") == taint.get("value"))
        and each.get("tolerationSeconds") is not None
    ]
    return min(limits, default=0)
