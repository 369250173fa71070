"""Decides whether a kernel's difference from what is declared is a finding, or only a note.

A difference *matters* unless there is proof that connections work with it, also those of the next
pod.  The proof is a list of *demands*, each of which is met by one working flow::

    node-0's route to the pods on node-1 has another next hop
    demand 1    node-0 reaches one of these pods
    demand 2    a pod on node-0 reaches one of these pods

``diagnose`` walks the ``witnesses``, and records those that work in ``Evidence.working_flows``.
Without walks, as in a dump, or without the pods for a demand, the difference stays a finding.  So
does one that no walk can clear: a missing device, or state that a cache or the next Service needs.
If a flow fails because of a note, ``flows/outcomes.py`` makes that a finding again.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import chain, islice
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.attempt import Flow
from podwire.diagnosis.core.model.finding import Depth, remedy_in
from podwire.diagnosis.core.routing.deviations import (
    deviations_at,
    is_lost,
    key_of,
)
from podwire.diagnosis.core.services.pods import is_ready
from podwire.diagnosis.core.services.sockets import is_closed
from podwire.diagnosis.core.views.host_ports import host_ports
from podwire.diagnosis.core.views.places import machine_with, places
from podwire.emulator.host.control.wants import EGRESS, HOST_PORTS
from podwire.emulator.net.addr import Prefix, parse_address
from podwire.emulator.net.faults import FLANNELD
from podwire.emulator.net.topology import MANAGEMENT_NIC

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.views.places import NetworkNamespace
    from podwire.emulator.host.control.node_state import Device, DroppedFlow, Mismatch, NodeState

# The flows that are tried for one demand, because a policy may deny some, and those of one walk.
MAX_TRIED: Final = 4
MAX_WITNESSES: Final = 256
# TCP retransmits a lost segment at least every two minutes.
_STALLED_S: Final = 130.0
# Longer than TCP's first retransmission timeout.
_FIRST_REPEAT_S: Final = 10.0
_TUNNELS: Final = ("vxlan", "ipip")
# By ``Tunnel.kind``: the bytes that are added to a packet in IPv4.
_OVERHEAD: Final = {"direct": 0, "ipip": 20}
_VXLAN_OVERHEAD: Final = 50
_IPV6_EXTRA: Final = 20
# These daemons' filter rules only make exceptions to a firewall, and reject what has no server.
_WITHOUT_POLICIES: Final = ("kube-proxy", FLANNELD)

# Each demand has the flows of which one must work.
_Demands = list[list[Flow]]


def matters(place: NetworkNamespace, difference: Mismatch, evidence: Evidence) -> bool:
    """Return whether a difference is a finding, because nothing proves it harmless."""
    demands = _demands(place, difference, evidence.working_flows, evidence)
    return demands is None or not all(demands)


def witnesses(flows: Sequence[Flow], evidence: Evidence) -> list[Flow]:
    """Return the flows, mostly planned ones, that prove a difference harmless if they work."""
    chosen: dict[Flow, None] = {}
    for version in evidence.versions:
        view = evidence.of_version(version)
        for place in places(view):
            differences = deviations_at(place, view)
            candidates = [*flows, *_pings_from(place, view)] if differences else []
            for difference in differences:
                demands = _demands(place, difference, candidates, view)
                if demands and all(demands):
                    chosen |= dict.fromkeys(chain.from_iterable(demands))
                if len(chosen) >= MAX_WITNESSES:
                    return list(chosen)[:MAX_WITNESSES]
    return list(chosen)


def _pings_from(place: NetworkNamespace, evidence: Evidence) -> Iterable[Flow]:
    """Yield a ping to each pod, since the plan has few flows to a pod without a port."""
    for source in place.state["assigned"][:1]:
        for address in evidence.pods_by_address:
            if address != source:
                yield Flow(place.node, source, address, 0, "icmp")


def is_harmless_difference(finding: Finding) -> bool:
    """Return whether a finding is a note about the state of a kernel."""
    return finding.is_note and finding.depth is Depth.KERNEL


def worded_as_note(finding: Finding) -> Finding:
    """Reword a check's note about a kernel, so that it does not advise undoing the difference."""
    if not is_harmless_difference(finding) or remedy_in(finding).purpose == "new-pod":
        return finding
    cause = finding.cause.removesuffix(".").removesuffix(f", so {finding.consequence}")
    cause += ", but no connection is known to fail because of that."
    return replace(finding, cause=cause, consequence="", remedy="Keep it if it is intended.")


def _demands(
    place: NetworkNamespace, difference: Mismatch, flows: Sequence[Flow], evidence: Evidence
) -> _Demands | None:
    """Return the demands with their choice of the ``flows``; None if no flow can be a proof."""
    if difference["affects"] == EGRESS:
        return []  # the cluster has no Internet access
    # A former pod's rule can lead to another server, which no walk would notice.
    if difference["affects"] == HOST_PORTS and not difference["found"]:
        return _of_host_ports(difference["pod"], flows, evidence)
    if difference["reason"] or difference["affects"]:
        return None
    key = key_of(difference)
    if key == "mtu":
        return _of_mtu(place, difference, flows, evidence)
    if key == "shadow" and difference["diverted"]:
        return _of_route(place, difference["diverted"], flows, evidence)
    if key == "route" and (is_lost(difference) or difference["peer"]):
        return _of_route(place, difference["subject"], flows, evidence)
    is_filter = key == "rules" and difference["subject"].startswith("filter")
    if is_filter and difference["daemon"] in _WITHOUT_POLICIES:
        return _of_filter(place, flows, evidence)
    return None


def _some(flows: Iterable[Flow]) -> list[Flow]:
    return list(islice(flows, MAX_TRIED))


def _node_of_pod(address: str, evidence: Evidence) -> str:
    """Return the machine of the pod with an address; "" if no pod of this IP version has it."""
    owner = evidence.owners.get(address)
    return owner.node if owner and address in evidence.pods_by_address else ""


def _between_pods(flows: Iterable[Flow], evidence: Evidence) -> Iterable[Flow]:
    """Yield the full-size connections between the pods of two nodes."""
    for flow in flows:
        is_large = flow.protocol == "tcp" and flow.full_size
        is_remote = _node_of_pod(flow.address, evidence) not in ("", flow.node)
        if is_large and is_remote and flow.source in evidence.pods_by_address:
            yield flow


def _through(node: str, flows: Iterable[Flow], evidence: Evidence) -> list[Flow]:
    """Return some full-size connections between a pod of a node and a pod of another."""
    return _some(
        flow
        for flow in _between_pods(flows, evidence)
        if node in (flow.node, _node_of_pod(flow.address, evidence))
    )


def _has_pods(node: str, evidence: Evidence) -> bool:
    return len(evidence.nodes[node]["namespaces"]) > 1


# Routes


def _of_route(
    place: NetworkNamespace, subject: str, flows: Sequence[Flow], evidence: Evidence
) -> _Demands | None:
    """Demand that the namespace reaches a prefix, and that a machine forwards packets to it."""
    if not flows or not has_all_sessions(evidence.nodes[place.node]):
        return None
    prefix = Prefix.parse_any(subject)
    # What a more specific route of the cluster carries says nothing about this one.
    added = {each["subject"] for each in deviations_at(place, evidence) if not each["daemon"]}
    others = [
        Prefix.parse_any(each["dst"]) for each in place.state["routes"] if each["dst"] not in added
    ]
    specific = [each for each in others if each.length > prefix.length]

    own, forwarded = [], []
    for flow in flows:
        address = parse_address(flow.address)
        if address not in prefix or any(address in each for each in specific):
            continue
        owner = evidence.owners.get(flow.source)
        if owner and (owner.node, owner.namespace["name"]) == place.key:
            own.append(flow)
        elif (flow.node == place.node) != (_node_of_pod(flow.address, evidence) == place.node):
            forwarded.append(flow)
    # A machine translates its pods' connections to Services before it routes them.
    if not place.is_machine or prefix.length == 0:
        return [_some(own)]
    return [_some(own), _some(forwarded)]


def has_all_sessions(state: NodeState) -> bool:
    """Return whether all sessions of a machine's daemons are up."""
    return all(session["up"] for session in state["sessions"])


# Firewalls


def _of_filter(
    place: NetworkNamespace, flows: Sequence[Flow], evidence: Evidence
) -> _Demands | None:
    """Demand that packets pass without the daemons' exceptions, if a firewall may need them."""
    for each in place.state["deviations"]:
        if each["kind"] == "default-deny" and each["subject"] == "filter FORWARD":
            return None
    if _has_pods(place.node, evidence):
        return [_through(place.node, flows, evidence)]
    own = (flow for flow in flows if flow.node == place.node)
    return [_some(flow for flow in own if _node_of_pod(flow.address, evidence))]


# Host ports


def _of_host_ports(address: str, flows: Sequence[Flow], evidence: Evidence) -> _Demands | None:
    """Demand that each host port with a server works from its node, a pod there, and elsewhere."""
    pod, pods = evidence.pods_by_address.get(address), evidence.pods_by_address
    # A server that is starting will need the rules.
    if pod is None or not is_ready(pod):
        return None
    demands = []
    for port in evidence.derived(host_ports):
        if port.pod is not pod or is_closed(address, port.container_port, port.protocol, evidence):
            continue
        to_port = [
            flow
            for flow in flows
            if (flow.port, flow.protocol) == (port.port, port.protocol)
            and flow.address not in pods
            and machine_with(evidence, flow.address) == port.node
            and port.covers(flow.address)
        ]
        local = [flow for flow in to_port if flow.node == port.node]
        demands.append(_some(flow for flow in to_port if flow.node != port.node))
        demands.append(_some(flow for flow in local if flow.source not in pods))
        demands.append(_some(flow for flow in local if flow.source in pods))
    return demands


# MTUs


def _of_mtu(
    place: NetworkNamespace, difference: Mismatch, flows: Sequence[Flow], evidence: Evidence
) -> _Demands | None:
    """Demand full-size connections if a device is too small for the packets of pods.

    A link drops a frame that its far end cannot take, without an error.  TCP avoids that by the
    MSS, but datagrams do not, so no walk can clear a device that is smaller than its link.
    """
    if int(difference["found"]) > int(difference["wanted"]):
        return []
    device = place.device(difference["subject"])
    if device is None or not place.is_machine or _has_dropped_frames(place, device, evidence):
        return None
    is_common = device["mtu"] >= evidence.derived(_largest_mtus).get(_role(device), 0)
    is_common &= not evidence.silent
    is_node = place.node in evidence.derived(_node_names)
    if device["kind"] == "underlay":
        if not is_common:
            return None
        # A client or a router takes every frame that a node can send.
        if not is_node or _largest_of_pods(place, evidence) <= device["mtu"]:
            return []
    elif not is_node or device["kind"] not in _TUNNELS:
        return None
    # The pods depend on path MTU discovery.  The next pod here would be like those of other nodes.
    if is_common and not _has_pods(place.node, evidence):
        return [_some(_between_pods(flows, evidence))]
    return [_through(place.node, flows, evidence)]


def _node_names(evidence: Evidence) -> set[str]:
    return {machine.name for machine in evidence.topology.of_kind("node")}


def _role(device: Device) -> str:
    """Return a value that is equal for the devices of different nodes that can exchange frames."""
    is_data_link = device["kind"] == "underlay" and device["name"] != MANAGEMENT_NIC
    return "" if is_data_link else device["name"]


def _largest_mtus(evidence: Evidence) -> dict[str, int]:
    """Return the largest MTU that any node's device has, by ``_role``."""
    largest: dict[str, int] = {}
    for name in evidence.derived(_node_names) & evidence.nodes.keys():
        for device in evidence.nodes[name]["namespaces"][0]["devices"]:
            largest[_role(device)] = max(device["mtu"], largest.get(_role(device), 0))
    return largest


def _largest_of_pods(machine: NetworkNamespace, evidence: Evidence) -> int:
    """Return the size of the largest packet for the NIC that a machine's pods and tunnels allow."""
    tunnels = evidence.nodes[machine.node]["tunnels"]
    overhead = max((_OVERHEAD.get(each["kind"], _VXLAN_OVERHEAD) for each in tunnels), default=0)
    if overhead and evidence.version == 6:
        overhead += _IPV6_EXTRA
    names = {each["device"] for each in tunnels if each["kind"] != "direct"}
    devices: list[Device] = machine.state["devices"]
    mtus = [each["mtu"] for each in devices if each["kind"] == "veth" or each["name"] in names]
    return max(mtus, default=0) + overhead


def _has_dropped_frames(machine: NetworkNamespace, device: Device, evidence: Evidence) -> bool:
    """Return whether a device still drops large segments from a server or a client.

    Such a peer learned the MSS before the MTU was lowered, so the walk of a new connection passes.
    """
    history = (evidence.origin or evidence).nodes[machine.node]["history"]
    if history is None:
        return True  # only the history could rule it out
    nodes = evidence.derived(_node_names)
    for drop in history["drops"]:
        is_recent = history["now"] - drop["last"] < _longest_pause_s(drop)
        is_here = drop["arrived_at"] == device["name"]
        if is_recent and is_here and drop["reason"] == "too_big":
            ends = drop["source"], drop["destination"]
            sender, receiver = reversed(ends) if drop["is_reply"] else ends
            if receiver and not machine_with(evidence, receiver):
                continue  # a server keeps repeating segments for a pod that was deleted
            # The nodes' frames are judged by the MTUs that they have now.
            if sender and machine_with(evidence, sender) not in nodes:
                return True
    return False


def _longest_pause_s(drop: DroppedFlow) -> float:
    """Return the time after a flow's last drop by which a stalled sender has tried again."""
    if drop["protocol"] != "tcp":
        return _STALLED_S
    # Each timeout doubles, so the next one is as long as the first and all earlier ones together.
    return min(drop["last"] - drop["first"] + _FIRST_REPEAT_S, _STALLED_S)
