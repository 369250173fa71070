"""The actions that the map offers, each with its equivalent command."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.commands import Command
from podwire.emulator.base.fault_kinds import KINDS
from podwire.emulator.map.core.scene.fabric.tiers import neighbors
from podwire.emulator.net.faults import MACHINE, LinkFault, ProcessFault

if TYPE_CHECKING:
    from podwire.emulator.net.faults import Fault
    from podwire.emulator.net.topology import Topology

Json = dict[str, Any]

# A machine offers a partition from each of this many peers.
MAX_PEERS: Final = 3
MAX_FAULTS: Final = 50
_OFFERED: Final = [kind for kind in KINDS.values() if kind.label]


def action(label: str, verb: str, *targets: str) -> Json:
    """Return an action; its targets are the arguments of the subcommand."""
    return {"label": label, "request": {"verb": verb, "targets": [*targets]}}


def add_commands(frame: Json, cluster: str) -> None:
    """Give each action of a frame the command that does the same to this cluster."""
    offered = frame["details"]["actions"] if frame["details"] else ()
    for each in (*offered, *(fault["action"] for fault in frame["faults"])):
        request = each["request"]
        each["command"] = str(
            Command(f"podwire {request['verb']}", (*request["targets"],), cluster)
        )


def machine_actions(name: str, topology: Topology) -> list[Json]:
    """Return what can be done to a machine in its present state."""
    machine = topology.by_name[name]
    if machine.kind == "gateway":
        return []
    has_fault = any(name in _machines_of(each.fault) for each in topology.faults)
    found = [action("Heal", "heal", name)] if has_fault else []
    if machine.state != "running":
        return found
    if machine.interfaces:
        found.append(action("Partition from all", "cut", name))
        routers = [each.name for each in neighbors(machine, topology) if each.kind == "router"]
        routers = [*dict.fromkeys(routers)][:MAX_PEERS]
        found += [action(f"Cut the link to {each}", "cut", name, each) for each in routers]
        nodes = topology.of_kind("node", "machine") if machine.kind != "router" else ()
        peers = [each.name for each in nodes if each.name != name]
        found += [action(f"Partition from {each}", "cut", name, each) for each in peers[:MAX_PEERS]]
    others = [kind for kind in _OFFERED if kind.name != "cut"]
    usable = [kind for kind in others if machine.interfaces or not kind.has_sides]
    return found + [action(kind.label, kind.name, name) for kind in usable]


def link_actions(one: str, other: str, topology: Topology) -> list[Json]:
    """Return what can be done to the link between two machines."""
    if "gateway" in (topology.by_name[one].kind, topology.by_name[other].kind):
        return []
    found = [action(kind.label, kind.name, one, other) for kind in _OFFERED if kind.has_sides]
    for each in topology.faults:
        if isinstance(each.fault, LinkFault) and {one, other} <= _machines_of(each.fault):
            return [action("Heal", "heal", one, other), *found]
    return found


def segment_actions(name: str, topology: Topology) -> list[Json]:
    """Return the faults of a routed cluster's link: a cut between a router and the other ends."""
    machines = [each.machine for each in topology.ports[name]]
    return [
        action(f"Disconnect {router}", "cut", router, others)
        for router in [each.name for each in machines if each.kind == "router"][:MAX_PEERS]
        if (others := ",".join(each.name for each in machines if each.name != router))
    ]


def faults(topology: Topology) -> list[Json]:
    """Return the injected faults, each with the action that ends it."""
    return [
        {"text": str(each), "action": action("Heal", "heal", *_heal_arguments(each.fault))}
        for each in topology.faults[:MAX_FAULTS]
    ]


def _machines_of(fault: Fault) -> set[str]:
    if isinstance(fault, LinkFault):
        return {each.name for each in fault.targets if each.kind == MACHINE}
    return {fault.machine}


def _heal_arguments(fault: Fault) -> list[str]:
    if isinstance(fault, LinkFault):
        return [
            ",".join(each.argument for each in side) for side in (fault.near, fault.far) if side
        ]
    return [fault.place if isinstance(fault, ProcessFault) else fault.name]
