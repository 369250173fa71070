"""Withholds causes from a viewer who wants to find them, such as the learner of a lesson.

One rule decides.  A *symptom* is how the cluster behaves: the flows of pods, the states of
sessions, detours, readiness, and machines that do not respond.  A *cause* is why it does so:
findings, injected faults, changes, the settings of machines, devices and objects, and which
machine or which port between machines has drops.

Causes are removed from the observation before anything is drawn, and never replaced with healthy
values.  Events and details pass only if they are listed here, so that a new kind starts out hidden.
The number of findings remains, so a broken cluster never looks healthy.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, cast

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import NodeState
    from podwire.map.core.actions import Json
    from podwire.map.core.events import Event
    from podwire.map.core.snapshot import Flow, Snapshot

_NO_RESPONSE: Final = "does not respond"
# The states of a machine that name the fault which has stopped it.
_FAULTY_STATES: Final = ("crashed", "powered-off", "hung")
# The devices that the picture names on a card; it does not show their states.
_NAMED_DEVICES: Final = ("bridge", "vxlan", "ipip", "veth")
_EVENT_CATEGORIES: Final = ("nodes", "pods", "sessions", "detours")
# The tables of the details, by their titles, and the rows of the overview.
_TABLES: Final = ("Traffic", "Pods", "Endpoints", "Sessions", "Detours", "Machines")
_OVERVIEW_ROWS: Final = frozenset(
    ("Kind", "Type", "State", "Address", "Cluster IP", "External", "Pod range", "Ranges")
) | frozenset(("Node", "Runs on", "Machine", "Zone", "Rack"))


def symptoms_of(snapshot: Snapshot) -> Snapshot:
    """Return a snapshot without its causes."""
    evidence = snapshot.evidence
    return replace(
        snapshot,
        evidence=(evidence.origin or evidence).derived(_observable).of_version(evidence.version),
        findings=(),
        notes=(),
        stuck_pods=(),
        last_known=(),
        flows=tuple(flow for flow in snapshot.flows if not _names_a_blocked_port(flow)),
        # A machine's count of drops would point at the one that has the fault.
        loads=tuple(load._replace(drops_per_s=0) for load in snapshot.loads),
        hidden_findings=len(snapshot.findings),
    )


def _names_a_blocked_port(flow: Flow) -> bool:
    """Return whether a flow has drops between two machines, whose symptom is a failed session."""
    ends = flow.client, flow.server
    return bool(flow.drops_per_s) and all(end.startswith("machine/") for end in ends)


def symptom_events(events: Iterable[Event]) -> tuple[Event, ...]:
    """Return the events that report symptoms."""
    return tuple(event for event in events if event.category in _EVENT_CATEGORIES)


def symptom_details(details: Json | None) -> Json | None:
    """Return the details of a selection without its settings, and without actions.

    The actions would reveal a fault, because they include the one that heals it.
    """
    if details is None:
        return None
    tables = []
    for table in details["tables"]:
        if table["title"] == "Overview":
            if rows := [row for row in table["rows"] if row[0] in _OVERVIEW_ROWS]:
                tables.append({**table, "rows": rows})
        elif table["title"].startswith(_TABLES):
            tables.append(table)
    return {**details, "tables": tables, "actions": []}


def _observable(evidence: Evidence) -> Evidence:
    """Remove the causes from the evidence of all IP versions."""
    silent = dict.fromkeys(evidence.silent, _NO_RESPONSE)
    machines = []
    for machine in evidence.topology.machines:
        if machine.state in _FAULTY_STATES:
            silent[machine.name] = _NO_RESPONSE
            machines.append(replace(machine, state="running"))
        else:
            machines.append(machine)
    return replace(
        evidence,
        topology=replace(evidence.topology, machines=tuple(machines), faults=()),
        silent=silent,
        nodes={name: _observable_node(node) for name, node in evidence.nodes.items()},
    )


def _observable_node(node: NodeState) -> NodeState:
    versions = {name: _observable_kernel(each) for name, each in node["versions"].items()}
    state = {**_observable_kernel(node), "links": [], "link_problems": {}, "versions": versions}
    return cast("NodeState", state)


def _observable_kernel(state: Mapping[str, Any]) -> dict[str, Any]:
    """Remove the causes from the part of a machine's state that depends on the IP version."""
    root, *of_pods = state["namespaces"]
    devices = [device for device in root["devices"] if device["kind"] in _NAMED_DEVICES]
    return {
        **state,
        "namespaces": [{**root, "devices": devices}, *of_pods],
        "sessions": [{**session, "error": ""} for session in state["sessions"]],
        "blocked": [],
        "mismatches": [],
    }
