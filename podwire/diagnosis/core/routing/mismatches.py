"""Turns the kernel state that daemons want, and do not have, into obstacles or their effects.

One action often leaves many mismatches: ``ip route flush`` removes the route to each peer, and
``iptables -F`` the rules of each daemon.  Those that look like the work of one action form a group
with one finding, in which the first is the cause and the others are effects.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.model.finding import (
    Depth,
    FindingKind,
    about_machine,
    remedy_in,
    removing,
)
from podwire.diagnosis.core.model.obstacle import (
    MAX_NAMES,
    MAX_REPAIRED,
    Breaks,
    Obstacle,
    listed,
    on_node,
    reported,
)
from podwire.diagnosis.core.routing.deletions import removal_at
from podwire.diagnosis.core.routing.deviations import (
    key_of,
    remedy_with,
    sentence,
)
from podwire.diagnosis.core.routing.relevance import matters
from podwire.diagnosis.core.views.host_ports import host_ports
from podwire.diagnosis.core.views.objects import label, recreation
from podwire.diagnosis.core.views.places import NetworkNamespace, is_router
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.host.control.wants import (
    BRIDGE_FILTERING_OF,
    EGRESS,
    HOST_PORTS,
    NODE_ADDRESSES,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.node_state import Mismatch, NamespaceState

# The ``Mismatch.daemon`` of what the cluster file wants on the machine itself.
_MACHINE_ITSELF: Final = "node"
# On a router, these kinds are reported with the paths that they break.
_ROUTING_KINDS: Final = ("sysctl", "route", "shadow")
_BRIDGE_FILTERING: Final = frozenset(sysctl for sysctl, _ in BRIDGE_FILTERING_OF.values())
# By ``key_of``: the consequences of mismatches that let ordinary traffic pass between nodes.
_LIMITED_CONSEQUENCES: Final = {
    "mtu": "packets that fit only the larger MTU can be lost",
    "hairpin": "the pod {pod} cannot reach itself through a Service",
    "rules": "packets that depend on them are not forwarded or translated",
}


def mismatches(evidence: Evidence, roots: Sequence[Obstacle]) -> list[Obstacle]:
    """Add what kernels lack to the effects of ``roots``, and return obstacles for the rest."""
    obstacles = []
    for name, node in evidence.nodes.items():
        if not node["mismatches"] or name in evidence.starting:
            continue
        unexplained = _attribute(evidence, name, roots)
        for group in _grouped(unexplained, all_of_node=node["mismatches"]):
            obstacles.append(_obstacle(evidence, name, group))
    return obstacles


def _attribute(evidence: Evidence, name: str, roots: Sequence[Obstacle]) -> list[Mismatch]:
    """Add a node's mismatches to the obstacles that explain them, and return the others."""
    nearby = [root for root in roots if root.involves(name)]
    unexplained = []
    for mismatch in evidence.nodes[name]["mismatches"]:
        if mismatch["kind"] in _ROUTING_KINDS and is_router(evidence, name):
            continue
        root = _cause_of(mismatch, name, nearby)
        if root is None:
            unexplained.append(mismatch)
            continue
        root.deviations.append(mismatch)
        # What the machine itself lacks is the obstacle, and not one of its effects.
        if mismatch["daemon"] != _MACHINE_ITSELF:
            root.add_effects([f"{sentence(name, mismatch)}."])
        if _needs_restart(root, mismatch) and root.daemon in evidence.nodes[name]["daemons"]:
            _add_command(root, on_node(name, [f"systemctl restart {root.daemon}"]))
    return unexplained


def _needs_restart(root: Obstacle, mismatch: Mismatch) -> bool:
    """Return whether rules may stay missing when a hung daemon resumes; kube-proxy resyncs all."""
    is_hung = root.finding.kind == FindingKind.DAEMON_HUNG
    return is_hung and mismatch["kind"] == "rules" and root.daemon != "kube-proxy"


def _add_command(root: Obstacle, command: str) -> None:
    remedy = remedy_in(root.finding)
    if not remedy.runs(command):
        root.finding = replace(root.finding, remedy=remedy.with_commands(*remedy.commands, command))


def _cause_of(mismatch: Mismatch, name: str, roots: Iterable[Obstacle]) -> Obstacle | None:
    """Return the first obstacle that keeps a daemon's state out of a node's kernel, or None."""
    for root in roots:
        if root.daemon:
            is_cause = root.daemon == mismatch["daemon"]
        elif root.finding.kind in (FindingKind.NIC_DOWN, FindingKind.NIC_ADDRESS):
            # The kernel removes the routes through such an interface.
            needs_nic = mismatch["daemon"] == _MACHINE_ITSELF or mismatch["kind"] == "route"
            is_cause = needs_nic and name in root.nodes
        else:
            # The kernel rejected what an unworkable setting made the daemon want.
            is_setting = root.finding.depth is Depth.CONFIGURATION and not root.pods
            is_cause = is_setting and bool(mismatch["reason"])
        if is_cause:
            return root
    return None


def _grouped(
    unexplained: Iterable[Mismatch], *, all_of_node: Iterable[Mismatch]
) -> list[list[Mismatch]]:
    """Group the mismatches of one node that a single action can have caused."""
    with_new_mac = {mismatch["subject"] for mismatch in all_of_node if key_of(mismatch) == "mac"}
    groups: dict[tuple[str, str], list[Mismatch]] = {}
    for mismatch in unexplained:
        key, kind = key_of(mismatch), mismatch["kind"]
        if kind == "neighbour" and mismatch["device"] in with_new_mac:
            # A new MAC address flushes a device's neighbors.
            group = "mac", mismatch["device"]
        elif kind == "shadow":
            # One foreign route or rule can override many wanted routes.
            group = key, mismatch["found"]
        elif kind == "rules" and mismatch["pod"]:
            # Each pod must be recreated for its own rules.
            group = key, mismatch["pod"]
        elif mismatch["peer"] or kind == "rules":
            # A flush removes the entries for all peers, or the rules of all tables.
            group = key, ""
        else:
            group = key, mismatch["subject"]
        groups.setdefault(group, []).append(mismatch)
    return list(groups.values())


def _obstacle(evidence: Evidence, name: str, group: Sequence[Mismatch]) -> Obstacle:
    # kube-proxy's mismatches come first, because a client fails first without its rules.
    ordered = sorted(group, key=lambda mismatch: mismatch["daemon"] != "kube-proxy")
    first, *others = ordered
    peers = frozenset(mismatch["peer"] for mismatch in group) - {""}
    pod = _pod_of(first, evidence)
    pod_name = pod["metadata"]["name"] if pod else first["pod"]
    breaks, consequence = _impact(first, pod_name, peers)

    problem, commands = sentence(name, first), _repair_commands(evidence, name, ordered)
    root = evidence.nodes[name]["namespaces"][0]
    if address := _address_behind(first, root):
        problem = (
            f"{sentence(name, address)}, whose subnet overrides the route to {first['subject']}"
        )
        commands = on_node(name, [reported(address["repair"])])

    remedy = remedy_with(commands, name, pod, evidence)
    if pod and first["affects"] in (EGRESS, HOST_PORTS):
        consequence = _lost_traffic(group, pod, evidence)
        if not all(each["found"] for each in group):
            remedy = _renewal(commands, pod)

    finding = about_machine(
        FindingKind.of(f"{first['kind']}-mismatch"),
        Depth.KERNEL,
        name,
        problem=problem,
        so=consequence,
        remedy=remedy,
        peer=first["peer"] if len(peers) == 1 else "",
    )
    machine = NetworkNamespace(name, root, version=evidence.version)
    is_note = not any(matters(machine, mismatch, evidence) for mismatch in group)
    if is_note:
        breaks = Breaks.NOTHING
    effects = tuple(f"{sentence(name, other)}." for other in others)
    finding = replace(finding, effects=effects, is_note=is_note)
    finding = removing(finding, removal_at([machine], address or first, evidence))
    return Obstacle(finding, breaks, nodes=frozenset([name]), peers=peers, deviations=[*group])


def _lost_traffic(group: Sequence[Mismatch], pod: Object, evidence: Evidence) -> str:
    """Return the consequence of the differences in the rules that CNI plugins wrote for a pod."""
    affected, name = {each["affects"] for each in group}, label(pod)
    clauses = []
    if EGRESS in affected:
        clauses.append(f"the packets of pod {name} can leave the node with the pod's address")
    if HOST_PORTS in affected:
        own = (each for each in evidence.derived(host_ports) if each.pod is pod)
        ports = listed({f"{each.port}/{each.protocol.upper()}" for each in own})
        clauses.append(f"connections to the host port {ports} of pod {name} can fail")
    return ", and ".join(clauses)


def _renewal(preparation: str, pod: Object) -> str:
    """Return the remedy for rules that are written only when a pod starts."""
    advice = "Correct that, and recreate the pod" if preparation else "Recreate the pod"
    advice += ", which loses the files outside its persistent volumes"
    owners = pod["metadata"].get("ownerReferences") or ()
    if any(owner["kind"] != "DaemonSet" for owner in owners):
        advice += "; its successor may run on another node"
    return Remedy(
        advice, preparation, recreation(pod), purpose="repair" if preparation else "new-pod"
    )


def _address_behind(mismatch: Mismatch, root: NamespaceState) -> Mismatch | None:
    """Return the stray address for which the kernel has added an overriding route, or None."""
    if mismatch["kind"] != "shadow":
        return None
    prefix, *others = mismatch["found"].split(" ")
    for each in root["deviations"]:
        is_its_route = each["subject"] == prefix and others[-2:] == ["dev", each["device"]]
        if each["kind"] == "foreign-address" and is_its_route and "via" not in others:
            return each
    return None


def _pod_of(mismatch: Mismatch, evidence: Evidence) -> Object | None:
    """Return the pod that a mismatch concerns, or None."""
    address = mismatch["pod"]
    if not address:
        return None
    # Both IP versions report a pod's device by the same address.
    return evidence.of_version(version_of(address)).pods_by_address.get(address)


def _impact(mismatch: Mismatch, pod_name: str, peers: frozenset[str]) -> tuple[Breaks, str]:
    """Return what a mismatch disrupts between nodes, and its consequence as a clause."""
    key = key_of(mismatch)
    if mismatch["affects"] == NODE_ADDRESSES:
        targets = listed(peers) if peers else "other nodes"
        return Breaks.NOTHING, f"packets addressed to {targets} can miss their detours"
    if mismatch["daemon"] == "kube-proxy" and key == "rules":
        return Breaks.SERVICES, "connections to Services fail there"
    if key in _LIMITED_CONSEQUENCES:
        return Breaks.NOTHING, _LIMITED_CONSEQUENCES[key].format(pod=pod_name)
    if mismatch["subject"] in _BRIDGE_FILTERING:
        return Breaks.NOTHING, "replies between its pods bypass Service translation"
    if pod_name:
        return Breaks.NOTHING, f"the pod {pod_name} is unreachable"
    if peers:
        return Breaks.PODS, f"it cannot reach the pods on {listed(peers)}"
    return Breaks.PODS, "its pods and those on other nodes cannot communicate"


def _repair_commands(evidence: Evidence, name: str, group: Sequence[Mismatch]) -> str:
    """Return the command line that repairs the mismatches like a group's first; "" without one."""
    key, daemon = key_of(group[0]), group[0]["daemon"]
    repairs = []
    for mismatch in group:
        if mismatch["repair"] and key_of(mismatch) == key:
            repairs.append(mismatch["repair"])

    # A restart installs everything that a daemon wants, but removes nothing foreign.
    can_restart = key != "shadow" and daemon in evidence.nodes[name]["daemons"]
    if can_restart and len(set(repairs)) > MAX_NAMES:
        repairs = [f"systemctl restart {daemon}"]
    return on_node(name, map(reported, repairs[:MAX_REPAIRED]))
