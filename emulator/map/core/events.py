"""Derives events from the differences between consecutive snapshots."""

from __future__ import annotations

import itertools
from collections import deque
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.diagnosis.core.finding import Finding, FindingKind
from podwire.emulator.diagnosis.core.objects import label
from podwire.emulator.diagnosis.core.obstacle import listed
from podwire.emulator.diagnosis.core.routing.detours import in_order, relays_between
from podwire.emulator.map.core.keys import finding_key, object_key
from podwire.emulator.map.core.last_known import as_last_known
from podwire.emulator.map.core.scene.inventory import is_marked_ready
from podwire.emulator.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import NamespaceState, NodeState
    from podwire.emulator.map.core.snapshot import Snapshot

Level = Literal["info", "warning", "error"]

MAX_EVENTS: Final = 100
# Of the changes between two snapshots, this many of each sort are listed.
MAX_ALIKE: Final = 4
_STATES: Final[dict[str, tuple[str, Level]]] = {
    "starting": ("starting", "info"),
    "running": ("running", "info"),
    "stopping": ("stopping", "info"),
    "crashed": ("crashed", "error"),
    "powered-off": ("powered off", "error"),
    "hung": ("hung", "error"),
}


class Event(NamedTuple):
    """Something that happened; ``at`` is in Unix seconds."""

    at: float
    text: str
    key: str
    level: Level


class _Change(NamedTuple):
    """A change of ``who``; changes with the same ``what`` become one event."""

    sort: str
    who: str
    what: str
    key: str
    level: Level = "info"


class EventLog:
    """The most recent events."""

    def __init__(self) -> None:
        self._events: deque[Event] = deque(maxlen=MAX_EVENTS)
        # The newest snapshot, also from before a pause.
        self.last: Snapshot | None = None
        self._last_at = 0.0
        self._is_paused = False
        self._restarts: Mapping[str, int] = {}

    def observe(self, snapshot: Snapshot, restarts: Mapping[str, int], now: float) -> None:
        """Record what has changed; ``restarts`` counts the restarts of each machine's process."""
        last, self.last = self.last, snapshot
        known, self._restarts = self._restarts, restarts
        if last is not None:
            # A restart can take less time than a poll.
            restarted = (
                _Change("machines", name, "restarted", key("machine", name), "warning")
                for name, count in restarts.items()
                if count > known.get(name, count)
            )
            before, after = last.evidence, snapshot.evidence
            changes = (*_machines(before, after), *_pods(before, after), *_findings(last, snapshot))
            events = [*_merged((*restarted, *changes), now)]
            if events and self._is_paused:
                gap = f"Not recorded for {now - self._last_at:.0f} s while the map was closed"
                self._events.append(Event(now, f"{gap}; its changes are above", "", "warning"))
            self._events.extend(events)
        self._last_at, self._is_paused = now, False

    def pause(self) -> None:
        """Note that the times of the next changes will be unknown."""
        self._is_paused = True

    def newest_first(self) -> tuple[Event, ...]:
        """Return the events."""
        return tuple(reversed(self._events))


def _merged(changes: Iterable[_Change], now: float) -> Iterator[Event]:
    sorts: dict[str, dict[str, list[_Change]]] = {}
    for change in changes:
        sorts.setdefault(change.sort, {}).setdefault(change.what, []).append(change)
    for sort, alike in sorts.items():
        groups = list(alike.values())
        for group in groups[:MAX_ALIKE]:
            first = group[0]
            who = listed({each.who for each in group}, "pods" if sort == "pods" else "machines")
            yield Event(now, f"{who}: {first.what}" if who else first.what, first.key, first.level)
        if rest := [*itertools.chain(*groups[MAX_ALIKE:])]:
            text = f"{counted(len(rest), 'more change')} of {sort}"
            yield Event(now, text, rest[0].key, rest[0].level)


def _machines(before: Evidence, after: Evidence) -> Iterator[_Change]:
    old, new = before.topology.by_name, after.topology.by_name
    for name in (*new, *sorted(old.keys() - new.keys())):
        here = key("machine", name)
        if name not in old or name not in new:
            yield _Change("machines", name, "added" if name in new else "removed", here)
        elif old[name].state != new[name].state:
            what, level = _STATES[new[name].state]
            yield _Change("machines", name, what, here, level)
        was, state = before.nodes.get(name), after.nodes.get(name)
        if was is not None and state is not None and was is not state:
            roots = was["namespaces"][0], state["namespaces"][0]
            for sort, found in (
                ("devices", _devices(*roots)),
                ("routes", _routes(*roots)),
                ("sessions", _sessions(was, state)),
                ("detours", _detours(name, was, after)),
                ("daemons", _daemons(was, state)),
            ):
                yield from (_Change(sort, name, what, here, level) for what, level in found)
    for node in after.all("Node"):
        name = node["metadata"]["name"]
        is_ready, known = is_marked_ready(node), before.get("Node", name)
        if known and is_ready != is_marked_ready(known):
            what, level = ("Ready", "info") if is_ready else ("NotReady", "warning")
            yield _Change("nodes", name, what, key("machine", name), level)


def _devices(before: NamespaceState, after: NamespaceState) -> Iterator[tuple[str, Level]]:
    old = {each["name"]: each for each in before["devices"]}
    new = {each["name"]: each for each in after["devices"]}
    for name, device in (old | new).items():
        if name not in old or name not in new:
            # These come and go with pods, which have their own events.
            if device["kind"] != "veth":
                yield (f"{name} added", "info") if name in new else (f"{name} deleted", "warning")
        elif old[name]["up"] != device["up"]:
            yield (f"{name} is up", "info") if device["up"] else (f"{name} is down", "warning")
        elif old[name]["mtu"] != device["mtu"]:
            yield f"{name} has MTU {device['mtu']}", "info"


def _routes(before: NamespaceState, after: NamespaceState) -> Iterator[tuple[str, Level]]:
    if before["routes"] == after["routes"]:
        return
    old = {(each["dst"], each["table"]): each for each in before["routes"]}
    new = {(each["dst"], each["table"]): each for each in after["routes"]}
    devices = (*before["devices"], *after["devices"])
    of_pods = {each["name"] for each in devices if each["kind"] == "veth"}
    for ident, route in (old | new).items():
        if route["device"] in of_pods or old.get(ident) == new.get(ident):
            continue
        if ident not in new:
            yield f"route to {route['dst']} removed", "warning"
        else:
            next_hop = route["via"] or route["device"] or route["type"]
            verb = "changed" if ident in old else "added"
            yield f"route to {route['dst']} {verb} ({next_hop})", "info"


def _sessions(before: NodeState, after: NodeState) -> Iterator[tuple[str, Level]]:
    """Compare the sessions that both states list: a brief state omits some healthy ones."""
    old = {(each["protocol"], each["address"]): each for each in before["sessions"]}
    for session in after["sessions"]:
        was = old.get((session["protocol"], session["address"]))
        is_up, state = session["up"], session["state"]
        if was is None:
            has_changed = not is_up
        else:
            # A session that is down goes through several states while it retries.
            has_changed = was["up"] != is_up or (is_up and was["state"] != state)
            has_changed |= was["state"] != state == "failed"
        if has_changed:
            peer = session["peer"] or session["address"]
            yield f"{session['protocol']} with {peer}: {state}", "info" if is_up else "warning"


def _detours(name: str, before: NodeState, after: Evidence) -> Iterator[tuple[str, Level]]:
    """Describe the new detours of a node; those with the same first relay share an event."""
    peers_by_relay: dict[str, list[str]] = {}
    for peer, relay in after.nodes[name]["detours"].items():
        if before["detours"].get(peer) != relay:
            peers_by_relay.setdefault(relay, []).append(peer)
    for relay, peers in peers_by_relay.items():
        if peers[1:]:
            yield f"reaches {listed(peers)} with {relay} as the first relay", "warning"
        else:
            relays = relays_between(after, name, peers[0]) or [relay]
            yield f"reaches {peers[0]} through {in_order(relays)}", "warning"


def _daemons(before: NodeState, after: NodeState) -> Iterator[tuple[str, Level]]:
    for name, state in after["daemons"].items():
        if before["daemons"].get(name, state) != state:
            yield f"{name} is {state}", "info"


def _pods(before: Evidence, after: Evidence) -> Iterator[_Change]:
    if before.api_error or after.api_error:
        return
    old = {object_key("pod", pod): pod for pod in before.all("Pod")}
    new = {object_key("pod", pod): pod for pod in after.all("Pod")}
    for here, pod in (old | new).items():
        is_ready, was_ready = is_marked_ready(pod), is_marked_ready(old.get(here, {}))
        who = label(pod)
        if here not in new:
            yield _Change("pods", who, "deleted", here)
        elif is_ready and not was_ready:
            yield _Change("pods", who, "ready", here)
        elif was_ready and not is_ready and not is_finished(pod):
            yield _Change("pods", who, "not ready", here, "warning")


def _findings(before: Snapshot, after: Snapshot) -> Iterator[_Change]:
    old = {(each.kind, each.subject): each for each in before.findings}
    new = {(each.kind, each.subject): each for each in after.findings}
    originals = {as_last_known(each): each for each in before.last_known}
    for ident, finding in (old | new).items():
        if ident not in old:
            yield _Change("findings", "", finding.cause, finding_key(finding), "error")
        elif ident not in new:
            # A machine that does not respond hides its faults.
            is_hidden = not after.evidence.silent.keys().isdisjoint((finding.node, finding.peer))
            original = originals.get(finding, finding)
            text = (
                f"No longer observable: {original.cause}" if is_hidden else _ended(original, after)
            )
            yield _Change("findings", "", text, finding_key(finding))


def _ended(finding: Finding, after: Snapshot) -> str:
    """Describe the end of a finding; that of a link in words that cannot be taken for its start."""
    node, peer = after.evidence.nodes.get(finding.node), finding.peer
    is_link = finding.kind in (FindingKind.LINK_CUT, FindingKind.LINK_IMPAIRED)
    if not is_link or not node or any(not peer or peer in e["peers"] for e in node["links"]):
        return f"Resolved: {finding.problem}."
    return f"The link between {finding.node} and {peer or 'the other machines'} is restored."
