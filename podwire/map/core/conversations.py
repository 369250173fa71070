"""Adds up the conversations that the machines report, by the pods and Services involved.

A machine reports *conversations*: packet counts between two addresses.  The map shows *flows*,
whose ends are keys such as ``pod/default/web``.  Every machine on a conversation's path reports it,
so its packets are counted on one of them only.  Drops are counted wherever they happen.
"""

from __future__ import annotations

import itertools
from collections import defaultdict
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.views import objects
from podwire.emulator.kube.metallb.roster import BUILT_IN_PORT
from podwire.emulator.net.addr import format_ip
from podwire.map.core.keys import object_key
from podwire.map.core.proxies import Proxies
from podwire.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from podwire.diagnosis.core.model.evidence import Evidence, Object, Owner
    from podwire.emulator.host.control.node_state import Conversation

# BGP and BFD, which the control plane's layer shows.
_ROUTING_PORTS: Final = (179, 3784)
_PROBES: Final = ("readinessProbe", "livenessProbe", "startupProbe")
_PROBE_HANDLERS: Final = ("httpGet", "tcpSocket", "grpc")


class FlowId(NamedTuple):
    """What identifies a flow; ``Flow`` has these fields too."""

    client: str
    server: str
    service: str
    protocol: str
    port: int
    version: int = 4

    def without_service(self) -> FlowId:
        """Return the identity of the direct flow between the same client and server."""
        return self._replace(service="")


@dataclass(slots=True)
class Counts:
    """What happened in one flow since the previous poll."""

    packets: int = 0
    bytes: int = 0
    drops: int = 0
    # The packets that the server sent.
    replies: int = 0
    # The TCP connections that the server refused, and those whose client stopped waiting.
    refused: int = 0
    abandoned: int = 0

    def add(self, conversation: Conversation) -> None:
        """Add all counts of a conversation except its drops."""
        self.packets += conversation["packets"]
        self.bytes += conversation["bytes"]
        self.replies += conversation["replies"]
        self.refused += conversation["refused"]
        self.abandoned += conversation["abandoned"]


def count_flows(
    evidence: Evidence, reports: Mapping[str, Iterable[Conversation]], known: Iterable[FlowId]
) -> dict[FlowId, Counts]:
    """Add up the conversations that each machine has reported; ``known`` are the earlier flows."""
    directory = _AddressDirectory(evidence)
    counts: defaultdict[FlowId, Counts] = defaultdict(Counts)
    dropped = []
    for machine, conversations in reports.items():
        for conversation in conversations:
            if directory.is_routing(conversation):
                continue
            flow = directory.flow_of(conversation)
            if conversation["drops"]:
                dropped.append((flow, conversation["drops"]))
            if not conversation["packets"] and not conversation["abandoned"]:
                continue
            is_counted_here = directory.is_counted_on(machine, conversation)
            if is_counted_here and not directory.is_monitoring(conversation):
                counts[flow].add(conversation)

    # Behind the client's node, a packet no longer shows which Service it was sent to.  Its drop
    # belongs to the flow between the same ends that does name the Service.
    by_ends = {flow.without_service(): flow for flow in (*known, *counts)}
    for flow, drops in dropped:
        if flow.service or flow in counts:
            counts[flow].drops += drops
        else:
            counts[by_ends.get(flow, flow)].drops += drops
    for total in counts.values():
        # Conntrack keeps no connection whose first packet is dropped, so it counts no packets.
        if not total.packets:
            total.packets = total.drops
    return dict(counts)


class _AddressDirectory:
    """Finds the pods, machines and Services that the addresses of both IP versions stand for."""

    def __init__(self, evidence: Evidence) -> None:
        self._evidence = evidence
        self._proxies = Proxies(evidence)
        # These are all by address.
        self._machine_names: dict[str, str] = {}
        self._pods: dict[str, Object] = {}
        self._owners: dict[str, Owner] = {}
        self._service_keys: dict[str, str] = {}
        # The keys of the Services that have node ports, by the address and port of each endpoint.
        self._node_port_services: dict[tuple[str, int], str] = {}
        for ip, machine in evidence.topology.by_address.items():
            self._machine_names[format_ip(ip)] = machine.name
        for version in evidence.versions:
            of_version = evidence.of_version(version)
            self._pods.update(of_version.pods_by_address)
            self._owners.update(of_version.owners)
            for service in of_version.all("Service"):
                self._add_service(service, of_version)

    def _add_service(self, service: Object, evidence: Evidence) -> None:
        service_key = object_key("service", service)
        for address in (service["spec"].get("clusterIP"), *objects.external_addresses(service)):
            self._service_keys[address] = service_key
        if any(port.get("nodePort") for port in objects.ports_of(service)):
            for endpoint in objects.endpoints_of(service, None, evidence):
                self._node_port_services[endpoint.ip, endpoint.port] = service_key

    def flow_of(self, conversation: Conversation) -> FlowId:
        """Return the flow to which a conversation belongs."""
        server, port = conversation["server"], conversation["port"]
        service = self._service_keys.get(conversation["address"], "")
        if not service and _is_translated(conversation):
            service = self._node_port_services.get((server, port), "")
        client = self._key_of(conversation["client"])
        keys = self._proxies.attribute(client, self._key_of(server), service)
        return FlowId(*keys, conversation["protocol"], port, version_of(server))

    def is_routing(self, conversation: Conversation) -> bool:
        """Return whether a conversation is a BGP or BFD session of a routed cluster."""
        return (
            conversation["port"] in _ROUTING_PORTS
            and conversation["client"] in self._machine_names
            and conversation["server"] in self._machine_names
            and self._evidence.topology.is_routed
        )

    def is_monitoring(self, conversation: Conversation) -> bool:
        """Return whether a conversation only checks the health of a node or a pod.

        These are the scrapes of nodes, the load balancer's failure detector, and kubelets' probes.
        """
        client, address = conversation["client"], conversation["address"]
        is_between_machines = {client, conversation["server"]} <= self._machine_names.keys()
        if is_between_machines and conversation["port"] == BUILT_IN_PORT:
            return True
        is_from_server = self._kind_of(self._machine_names.get(client, "")) == "server"
        if is_from_server and conversation["server"] in self._machine_names:
            return True
        pod = self._pods.get(address)
        if pod is None:
            return False
        is_from_own_node = self._key_of(client) == key("machine", self._machine_of(address))
        return is_from_own_node and conversation["port"] in _probed_ports(pod)

    def is_counted_on(self, machine: str, conversation: Conversation) -> bool:
        """Return whether this is the one machine on a conversation's path that counts it.

        That is the client's node.  For a client outside the nodes, it is the node that translated
        the address, or else the server's node.
        """
        client_machine = self._machine_of(conversation["client"])
        if self._kind_of(client_machine) == "node":
            return machine == client_machine
        if self._kind_of(machine) != "node":
            return False
        return _is_translated(conversation) or machine == self._machine_of(conversation["server"])

    def _kind_of(self, machine_name: str) -> str:
        machine = self._evidence.topology.by_name.get(machine_name)
        return machine.kind if machine else ""

    def _machine_of(self, address: str) -> str:
        """Return the machine that has an address or runs the pod that has it, or else ""."""
        pod = self._pods.get(address)
        if pod is not None:
            return objects.machine_of(pod["spec"].get("nodeName", ""), self._evidence)
        if address in self._machine_names:
            return self._machine_names[address]
        if address in self._owners:
            return self._owners[address].node
        return ""

    def _key_of(self, address: str) -> str:
        """Return the key of the pod, Service or machine with an address, or of the address."""
        pod = self._pods.get(address)
        if pod is not None:
            return object_key("pod", pod)
        if address in self._service_keys:
            return self._service_keys[address]
        if machine := self._machine_of(address):
            return key("machine", machine)
        return key("address", address)


def _is_translated(conversation: Conversation) -> bool:
    """Return whether the reporting machine has replaced the destination address (DNAT)."""
    return conversation["address"] != conversation["server"]


def _probed_ports(pod: Object) -> Iterator[int]:
    """Yield the ports to which the kubelet sends a pod's probes."""
    by_name = {port.get("name"): port["containerPort"] for port in objects.container_ports(pod)}
    for container in objects.containers_of(pod):
        for probe, handler in itertools.product(_PROBES, _PROBE_HANDLERS):
            settings = container.get(probe) or {}
            port = settings.get(handler, {}).get("port")
            if port:
                yield by_name.get(port, port)
