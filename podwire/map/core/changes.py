"""Lists the differences between two snapshots of a cluster, for the log of events."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.diagnosis.core.journal.change_texts import of_machine
from podwire.diagnosis.core.model.finding import Finding, FindingKind
from podwire.diagnosis.core.model.obstacle import listed
from podwire.diagnosis.core.routing.detours import in_order, relays_between, with_reason
from podwire.diagnosis.core.views.objects import label
from podwire.emulator.base.text.printable import printable
from podwire.emulator.kube.changes.records import object_of
from podwire.emulator.kube.changes.undo import described, differences_of
from podwire.map.core.keys import finding_identity, finding_key, object_key
from podwire.map.core.last_known import as_last_known
from podwire.map.core.scene.states import is_marked_ready
from podwire.map.core.snapshot import key, root_namespace
from podwire.map.core.wording import route_destination

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.node_state import NamespaceState, NodeState, Session
    from podwire.map.core.snapshot import Snapshot

# "change" is for what a user has changed, and the others are for what has happened.
Level = Literal["info", "change", "warning", "error"]
# The text and the level of a change in one part of a machine, such as its routes.
_Note = tuple[str, Level]

# The text and the level with which a machine enters each state.
_MACHINE_STATES: Final[dict[str, tuple[str, Level]]] = {
    "starting": ("starting", "info"),
    "running": ("running", "info"),
    "stopping": ("stopping", "info"),
    "crashed": ("crashed", "error"),
    "powered-off": ("powered off", "error"),
    "hung": ("hung", "error"),
}


class FrameChange(NamedTuple):
    """One difference, such as that the machine "node-1" (``subject``) has "crashed" (``text``)."""

    # A plural noun, such as "routes".
    category: str
    # The name of a machine or pod; "" if the text is a whole sentence.
    subject: str
    text: str
    # What a click on the event selects.
    key: str
    level: Level = "info"


def changes_between(before: Snapshot, after: Snapshot) -> list[FrameChange]:
    """Return the changes by users, and of machines, Nodes, pods and findings, in this order."""
    return [
        *_objects_in_journal(before.evidence, after.evidence),
        *_commands_in_journal(before.evidence, after.evidence),
        *_machines(before.evidence, after.evidence),
        *_node_readiness(before.evidence, after.evidence),
        *_pods(before.evidence, after.evidence),
        *_findings(before, after),
    ]


def _objects_in_journal(before: Evidence, after: Evidence) -> Iterator[FrameChange]:
    """Yield the new entries; the earlier ones, such as a lesson's setup, stay off the map."""
    if before.journal_time in (0.0, after.journal_time):
        return
    for record in after.object_changes:
        if record["time"] >= before.journal_time and record not in before.object_changes:
            summary = described(record, differences_of(record))
            yield FrameChange(
                "objects", "", _sentence(summary), _key_of(object_of(record)), "change"
            )


def _commands_in_journal(before: Evidence, after: Evidence) -> Iterator[FrameChange]:
    for name, state in after.nodes.items():
        earlier = before.nodes[name]["history"] if name in before.nodes else None
        if earlier is None or state["history"] is None:
            continue
        known = {(record["time"], *record["command"]) for record in earlier["changes"]}
        for record in state["history"]["changes"]:
            if (record["time"], *record["command"]) not in known:
                summary = of_machine(name, record).summary
                yield FrameChange(
                    "machines", "", _sentence(summary), key("machine", name), "change"
                )


def _sentence(clause: str) -> str:
    return printable(clause[:1].upper() + clause[1:])


def _key_of(obj: Object) -> str:
    """Return the key of a changed object, or "" if the map does not draw its kind."""
    if obj["apiVersion"] == "v1" and obj["kind"] in ("Pod", "Service"):
        return object_key(obj["kind"].lower(), obj)
    return ""


def restart_changes(before: Mapping[str, int], after: Mapping[str, int]) -> list[FrameChange]:
    """Compare the machines' counts of restarts, because a restart can fit between two polls."""
    changes = []
    for name, count in after.items():
        if name in before and count > before[name]:
            changes.append(_of_machine("machines", name, "restarted", "warning"))
    return changes


def _of_machine(category: str, name: str, text: str, level: Level = "info") -> FrameChange:
    return FrameChange(category, subject=name, text=text, key=key("machine", name), level=level)


def _machines(before: Evidence, after: Evidence) -> Iterator[FrameChange]:
    old, new = before.topology.by_name, after.topology.by_name
    removed = sorted(old.keys() - new.keys())
    for name in (*new, *removed):
        if name not in old:
            yield _of_machine("machines", name, "added")
        elif name not in new:
            yield _of_machine("machines", name, "removed")
        elif old[name].state != new[name].state:
            text, level = _MACHINE_STATES[new[name].state]
            yield _of_machine("machines", name, text, level)
        yield from _inside_machine(name, before, after)


def _inside_machine(name: str, before: Evidence, after: Evidence) -> Iterator[FrameChange]:
    """Compare the states that a machine itself has reported."""
    old, new = before.nodes.get(name), after.nodes.get(name)
    # A machine that was not read again still has the same object as its state.
    if old is None or new is None or old is new:
        return
    notes_by_category = {
        "devices": _devices(root_namespace(old), root_namespace(new)),
        "routes": _routes(root_namespace(old), root_namespace(new)),
        "sessions": _sessions(old, new),
        "detours": _detours(name, old, after),
        "daemons": _daemons(old, new),
    }
    for category, notes in notes_by_category.items():
        for text, level in notes:
            yield _of_machine(category, name, text, level)


def _devices(before: NamespaceState, after: NamespaceState) -> Iterator[_Note]:
    old = {device["name"]: device for device in before["devices"]}
    new = {device["name"]: device for device in after["devices"]}
    for name, device in (old | new).items():
        if name in old and name in new:
            if device["up"] and not old[name]["up"]:
                yield f"{name} is up", "info"
            elif old[name]["up"] and not device["up"]:
                yield f"{name} is down", "warning"
            elif old[name]["mtu"] != device["mtu"]:
                yield f"{name} has MTU {device['mtu']}", "info"
        elif device["kind"] == "veth":
            # These come and go with pods, which have their own events.
            continue
        elif name in new:
            yield f"{name} added", "info"
        else:
            yield f"{name} deleted", "warning"


def _routes(before: NamespaceState, after: NamespaceState) -> Iterator[_Note]:
    """Compare the routes, except those to single pods, which have their own events."""
    if before["routes"] == after["routes"]:
        return
    old = {(route["dst"], route["table"]): route for route in before["routes"]}
    new = {(route["dst"], route["table"]): route for route in after["routes"]}
    devices = (*before["devices"], *after["devices"])
    veths = {device["name"] for device in devices if device["kind"] == "veth"}
    for identity, route in (old | new).items():
        if route["device"] in veths or old.get(identity) == new.get(identity):
            continue
        next_hop = route["via"] or route["device"] or route["type"]
        if identity not in new:
            yield f"route to {route_destination(route)} removed", "warning"
        elif identity in old:
            yield f"route to {route_destination(route)} changed ({next_hop})", "info"
        else:
            yield f"route to {route_destination(route)} added ({next_hop})", "info"


def _sessions(before: NodeState, after: NodeState) -> Iterator[_Note]:
    old = {(session["protocol"], session["address"]): session for session in before["sessions"]}
    for session in after["sessions"]:
        earlier = old.get((session["protocol"], session["address"]))
        if _has_session_changed(earlier, session):
            peer = session["peer"] or session["address"]
            level: Level = "info" if session["up"] else "warning"
            yield f"{session['protocol']} with {peer}: {session['state']}", level


def _has_session_changed(before: Session | None, after: Session) -> bool:
    if before is None:
        # A brief state omits some healthy sessions, so one that appears need not be new.
        return not after["up"]
    if before["up"] != after["up"]:
        return True
    if before["state"] == after["state"]:
        return False
    # A session that is down goes through several states while it retries.
    return after["up"] or after["state"] == "failed"


def _detours(name: str, before: NodeState, after: Evidence) -> Iterator[_Note]:
    """Describe the new detours of a node; those with the same first relay share a note."""
    peers_by_relay: dict[str, list[str]] = {}
    for peer, relay in after.nodes[name]["detours"].items():
        if before["detours"].get(peer) != relay:
            peers_by_relay.setdefault(relay, []).append(peer)
    for relay, peers in peers_by_relay.items():
        if len(peers) > 1:
            yield f"reaches {listed(peers)} with {relay} as the first relay", "warning"
        else:
            relays = relays_between(after, name, peers[0]) or [relay]
            text = f"reaches {peers[0]} through {in_order(relays)}"
            yield with_reason(text, after, name, peers[0]), "warning"


def _daemons(before: NodeState, after: NodeState) -> Iterator[_Note]:
    for name, state in after["daemons"].items():
        if name in before["daemons"] and before["daemons"][name] != state:
            yield f"{name} is {state}", "info"


def _node_readiness(before: Evidence, after: Evidence) -> Iterator[FrameChange]:
    for node in after.all("Node"):
        name = node["metadata"]["name"]
        earlier = before.get("Node", name)
        is_ready = is_marked_ready(node)
        if not earlier or is_ready == is_marked_ready(earlier):
            continue
        if is_ready:
            yield _of_machine("nodes", name, "Ready")
        else:
            yield _of_machine("nodes", name, "NotReady", "warning")


def _pods(before: Evidence, after: Evidence) -> Iterator[FrameChange]:
    if before.api_error or after.api_error:
        return
    old = {object_key("pod", pod): pod for pod in before.all("Pod")}
    new = {object_key("pod", pod): pod for pod in after.all("Pod")}
    for pod_key, pod in (old | new).items():
        is_ready = is_marked_ready(pod)
        was_ready = is_marked_ready(old.get(pod_key, {}))
        if pod_key not in new:
            yield FrameChange("pods", label(pod), "deleted", pod_key)
        elif is_ready and not was_ready:
            yield FrameChange("pods", label(pod), "ready", pod_key)
        elif was_ready and not is_ready and not is_finished(pod):
            yield FrameChange("pods", label(pod), "not ready", pod_key, level="warning")


def _findings(before: Snapshot, after: Snapshot) -> Iterator[FrameChange]:
    old = {finding_identity(finding): finding for finding in before.findings}
    new = {finding_identity(finding): finding for finding in after.findings}
    # The end of a last known finding is reported without its label.
    unlabelled = {as_last_known(finding): finding for finding in before.last_known}
    for identity, finding in (old | new).items():
        about = finding_key(finding)
        if identity not in old:
            yield FrameChange("findings", subject="", text=finding.cause, key=about, level="error")
        elif identity not in new:
            text = _describe_end(unlabelled.get(finding, finding), after.evidence)
            yield FrameChange("findings", subject="", text=text, key=about)


def _describe_end(finding: Finding, evidence: Evidence) -> str:
    """Return the sentence for a finding that has disappeared."""
    if {finding.node, finding.peer} & {*evidence.silent, *evidence.waiting}:
        # A machine that does not respond hides its faults.
        return f"No longer observable: {finding.cause}"
    if _is_link_restored(finding, evidence):
        # "Resolved: the link is cut" could be taken for the start of a fault.
        peer = finding.peer or "the other machines"
        return f"The link between {finding.node} and {peer} is restored."
    return f"Resolved: {finding.problem}."


def _is_link_restored(finding: Finding, evidence: Evidence) -> bool:
    """Return whether a finding is about a link that now has no fault at all."""
    node = evidence.nodes.get(finding.node)
    if not node or finding.kind not in (FindingKind.LINK_CUT, FindingKind.LINK_IMPAIRED):
        return False
    if not finding.peer:
        return not node["links"]
    return not any(finding.peer in link["peers"] for link in node["links"])
