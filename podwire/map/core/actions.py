"""The actions that the map offers as buttons, each with its equivalent command."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.commands import Command
from podwire.emulator.base.fault_kinds import KINDS
from podwire.emulator.net.faults import MACHINE, LinkFault, ProcessFault, machine_links
from podwire.emulator.net.faults import machine as endpoint
from podwire.map.core.scene.fabric.tiers import neighbors

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.net.faults import Fault
    from podwire.emulator.net.topology import Machine, Topology

Json = dict[str, Any]

# A machine offers a partition from each of this many peers.
MAX_PEERS: Final = 3
# The panel lists this many injected faults.
MAX_FAULTS: Final = 50
# A kind of fault is on the map if it has a label for its button.
_OFFERED_KINDS: Final = [kind for kind in KINDS.values() if kind.label]


def action(label: str, subcommand: str, *targets: str) -> Json:
    """Return a button that runs a subcommand of ``podwire`` with ``targets`` as its arguments."""
    return {"label": label, "request": {"verb": subcommand, "targets": list(targets)}}


def add_commands(frame: Json, cluster: str) -> None:
    """Give each action of a frame the command line that does the same to this cluster."""
    offered = [fault["action"] for fault in frame["faults"]]
    if frame["details"]:
        offered += frame["details"]["actions"]
    for button in offered:
        request = button["request"]
        only = ("--only", request["only"]) if "only" in request else ()
        command = Command(f"podwire {request['verb']}", (*request["targets"], *only), cluster)
        button["command"] = str(command)


def machine_actions(name: str, topology: Topology) -> list[Json]:
    """Return the actions that apply to a machine in its present state."""
    machine = topology.by_name[name]
    if machine.kind == "gateway":
        return []
    own = (active.fault for active in topology.faults if name in _machines_of(active.fault))
    offered = _heal_actions(own, topology)
    if machine.state != "running":
        return offered
    if machine.interfaces:
        offered += _cuts(machine, topology)
    for kind in _OFFERED_KINDS:
        if kind.name == "cut":
            continue
        # A kind with two sides is a fault of links, which needs an interface.
        if machine.interfaces or not kind.has_sides:
            offered.append(action(kind.label, kind.name, name))
    return offered


def _cuts(machine: Machine, topology: Topology) -> list[Json]:
    """Return the cuts between a machine and all others, its first routers and its first peers."""
    name = machine.name
    cuts = [action("Partition from all", "cut", name)]
    routers = [other.name for other in neighbors(machine, topology) if other.kind == "router"]
    for router in list(dict.fromkeys(routers))[:MAX_PEERS]:
        cuts.append(action(f"Cut the link to {router}", "cut", name, router))
    if machine.kind == "router":
        return cuts
    peers = [other.name for other in topology.of_kind("node", "machine") if other.name != name]
    peers = [peer for peer in peers if _has_link(name, peer, topology)]
    for peer in peers[:MAX_PEERS]:
        cuts.append(action(f"Partition from {peer}", "cut", name, peer))
    return cuts


def _has_link(one: str, other: str, topology: Topology) -> bool:
    """Return whether a fault can be injected between two machines."""
    kinds = {topology.by_name[one].kind, topology.by_name[other].kind}
    # The traffic between the control plane and etcd is not emulated.
    if "gateway" in kinds or kinds == {"server"}:
        return False
    return topology.has_link(one, other) or topology.has_link(other, one)


def link_actions(one: str, other: str, topology: Topology) -> list[Json]:
    """Return the actions that apply to the link between two machines."""
    if not _has_link(one, other, topology):
        return []
    ends = endpoint(one), endpoint(other)
    links = machine_links(active.fault for active in topology.faults)
    own = (link for link in links if link.affects(*ends) or link.affects(*reversed(ends)))
    offered = _heal_actions(own, topology)
    for kind in _OFFERED_KINDS:
        if kind.has_sides:
            offered.append(action(kind.label, kind.name, one, other))
    return offered


def segment_actions(name: str, topology: Topology) -> list[Json]:
    """Return a cut between each router of a routed cluster's segment and its other machines."""
    machines = [port.machine for port in topology.ports[name] if port.machine.kind != "gateway"]
    routers = [machine.name for machine in machines if machine.kind == "router"]
    offered = []
    for router in routers[:MAX_PEERS]:
        others = [machine.name for machine in machines if machine.name != router]
        if others:
            offered.append(action(f"Disconnect {router}", "cut", router, ",".join(others)))
    return offered


def faults(topology: Topology, counts: Mapping[Fault, str]) -> list[Json]:
    """Return the injected faults, each with the action that heals it, and its count if any."""
    entries = []
    for active in topology.faults[:MAX_FAULTS]:
        entries.append({"text": str(active), "action": _heal_action(active.fault, topology)})
        if active.fault in counts:
            entries[-1]["count"] = counts[active.fault]
    return entries


def _machines_of(fault: Fault) -> set[str]:
    """Return the names of the machines that a fault targets."""
    if isinstance(fault, LinkFault):
        return {target.name for target in fault.targets if target.kind == MACHINE}
    return {fault.machine}


def _heal_actions(ended: Iterable[Fault], topology: Topology) -> list[Json]:
    """Return a button for each of the first faults."""
    return [_heal_action(fault, topology) for fault in islice(ended, MAX_FAULTS)]


def _heal_action(fault: Fault, topology: Topology) -> Json:
    """Return the button that ends one fault and no other."""
    button = action("Heal", "heal", *_heal_arguments(fault))
    # Names select every fault that has them, such as all those of a machine and its programs.
    if len(topology.faults) > 1:
        button["request"]["only"] = str(fault)
    return button


def _heal_arguments(fault: Fault) -> list[str]:
    """Return the names with which ``podwire heal`` finds a fault."""
    if isinstance(fault, ProcessFault):
        return [fault.place]
    if not isinstance(fault, LinkFault):
        return [fault.name]
    arguments = []
    for side in (fault.near, fault.far):
        if side:
            arguments.append(",".join(target.argument for target in side))
    return arguments
