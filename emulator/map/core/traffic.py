"""Turns the nodes' packet counts into the smoothed rates of flows and machines."""

from __future__ import annotations

import itertools
import math
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core import objects
from podwire.emulator.host.control.node_state import ROUTINE_DROPS
from podwire.emulator.map.core.keys import object_key
from podwire.emulator.map.core.snapshot import Flow, Load, NicLoad, key
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object, Owner
    from podwire.emulator.host.control.node_state import Conversation, NodeState

# The time constant of the moving averages.
SMOOTHING_S: Final = 3.0
# A flow disappears when it has had no packet for this long.
IDLE_S: Final = 10.0
# A flow has failed when its client has sent for this long without a reply; a last ACK needs none.
UNANSWERED_S: Final = 2.0
# The flows that are remembered, and those that are shown; flows with drops come first.
MAX_KNOWN_FLOWS: Final = 2000
MAX_FLOWS: Final = 100

# BGP and BFD, which the control plane's layer shows.
_ROUTING_PORTS: Final = (179, 3784)
# Other UDP traffic may well be one-way.
_DNS_PORT: Final = 53
_PROBES: Final = ("readinessProbe", "livenessProbe", "startupProbe")
_PROBE_HANDLERS: Final = ("httpGet", "tcpSocket", "grpc")

# The fields of ``Flow`` before its rates.
_Ident = tuple[str, str, str, str, int]


class _Rates:
    """Moving averages of packets, bytes and drops per second."""

    def __init__(self) -> None:
        self.values = [0.0, 0.0, 0.0]
        self.idle_s = self.without_drops_s = 0.0

    def add(self, counts: Iterable[int], elapsed_s: float) -> None:
        packets, octets, drops = counts
        weight = 1 - math.exp(-elapsed_s / SMOOTHING_S)
        pairs = zip(self.values, (packets, octets, drops), strict=True)
        self.values = [rate + weight * (count / elapsed_s - rate) for rate, count in pairs]
        self.idle_s = 0.0 if packets or octets or drops else self.idle_s + elapsed_s
        self.without_drops_s = 0.0 if drops else self.without_drops_s + elapsed_s
        if self.without_drops_s >= IDLE_S:
            self.values[2] = 0.0

    def rounded(self) -> tuple[float, float, float]:
        packets, octets, drops = (float(f"{each:.2g}") for each in self.values)
        return packets, octets, drops


class Traffic:
    """The rates of a cluster; ``update`` adds the counts of each poll."""

    def __init__(self, now: float) -> None:
        self._at = now
        self._flows: dict[_Ident, _Rates] = {}
        # The times of each flow's first and last request since its last reply.
        self._waiting: dict[_Ident, tuple[float, float]] = {}
        # When a connection of each flow last failed, and whether it was refused.
        self._failed: dict[_Ident, tuple[float, bool]] = {}
        self._loads: dict[str, _Rates] = {}
        self._counters: dict[str, tuple[int, int, float]] = {}
        # By machine and interface: the rates, the last count of bytes, and its time.
        self._nics: dict[tuple[str, str], tuple[_Rates, int, float]] = {}

    def update(
        self,
        evidence: Evidence,
        reports: Mapping[str, Iterable[Conversation]],
        now: float,
        read_at: Mapping[str, float] | None = None,
    ) -> None:
        """Add what each machine has reported since the last call.

        ``read_at`` has the times at which the machines' counters were read, if not ``now``.
        """
        elapsed_s, self._at = max(now - self._at, 0.001), now
        counts = self._counted(evidence, reports) if any(reports.values()) else {}
        for ident in counts:
            if len(self._flows) < MAX_KNOWN_FLOWS:
                self._flows.setdefault(ident, _Rates())
        for ident, rates in self._flows.items():
            rates.add(counts.get(ident, (0, 0, 0))[:3], elapsed_s)
        self._flows = {ident: each for ident, each in self._flows.items() if each.idle_s < IDLE_S}
        self._failed = {e: last for e, last in self._failed.items() if now - last[0] < IDLE_S}
        for ident, (packets, _, _, replies, refused, abandoned) in counts.items():
            if (refused or abandoned) and ident in self._flows:
                self._failed[ident] = now, bool(refused)
            if replies:
                self._waiting.pop(ident, None)
            elif packets and (ident[3] != "udp" or ident[4] == _DNS_PORT):
                self._waiting[ident] = self._waiting.get(ident, (now, now))[0], now
        self._waiting = {ident: at for ident, at in self._waiting.items() if ident in self._flows}
        before = self._counters
        self._counters = {
            name: (*_counters(name, each, evidence), (read_at or {}).get(name, now))
            for name, each in evidence.nodes.items()
        }
        self._loads = {name: self._loads.get(name) or _Rates() for name in self._counters}
        for name, (octets, drops, at) in self._counters.items():
            old = before.get(name, (octets, drops, at))
            if at > old[2]:
                # The counters of a machine that has restarted begin at 0.
                added = (0, max(0, octets - old[0]), max(0, drops - old[1]))
                self._loads[name].add(added, at - old[2])
        if evidence.topology.is_routed:
            self._update_nics(evidence)

    def _update_nics(self, evidence: Evidence) -> None:
        before, self._nics = self._nics, {}
        for name, state in evidence.nodes.items():
            at = self._counters[name][2]
            for nic, octets in _nic_bytes(name, state, evidence).items():
                rates, old, old_at = before.get((name, nic)) or (_Rates(), octets, at)
                if at > old_at:
                    rates.add((0, max(0, octets - old), 0), at - old_at)
                self._nics[name, nic] = rates, octets, at

    def nic_loads(self) -> tuple[NicLoad, ...]:
        """Return the loads of a routed cluster's interfaces that are not idle."""
        return tuple(
            NicLoad(*ident, rates.rounded()[1])
            for ident, (rates, _, _) in self._nics.items()
            if rates.idle_s < IDLE_S and any(rates.values)
        )

    def flows(self) -> tuple[Flow, ...]:
        """Return the most notable flows, in an order that does not depend on their rates."""
        late = {e for e, (first, last) in self._waiting.items() if last - first >= UNANSWERED_S}
        late.update(self._failed)
        refused = {ident for ident, (_, is_refused) in self._failed.items() if is_refused}
        found = [Flow(*e, *r.rounded(), e in late, e in refused) for e, r in self._flows.items()]
        found.sort(key=lambda each: (not each.has_failed, -each.drops_per_s, -each.bytes_per_s))
        return tuple(sorted(found[:MAX_FLOWS]))

    def loads(self) -> tuple[Load, ...]:
        """Return the loads of the machines that are not idle."""
        return tuple(
            Load(name, *rates.rounded()[1:])
            for name, rates in self._loads.items()
            if rates.idle_s < IDLE_S and any(rates.values)
        )

    def _counted(
        self, evidence: Evidence, reports: Mapping[str, Iterable[Conversation]]
    ) -> dict[_Ident, list[int]]:
        """Return the packets, bytes, drops, replies, and refused and abandoned connections."""
        names = _Names(evidence)
        counts: dict[_Ident, list[int]] = {}
        dropped = []
        for machine, conversations in reports.items():
            for each in itertools.filterfalse(names.is_routing, conversations):
                ident = names.ident(each)
                is_active = each["packets"] or each.get("abandoned")
                if is_active and names.is_counted_on(machine, each) and not names.is_routine(each):
                    found = counts.setdefault(ident, [0] * 6)
                    found[:2] = found[0] + each["packets"], found[1] + each["bytes"]
                    found[3] += each.get("replies", 1)
                    found[4] += each.get("refused", 0)
                    found[5] += each.get("abandoned", 0)
                if each["drops"]:
                    dropped.append((ident, each["drops"]))
        # Behind the client's node, a packet no longer shows which Service it was sent to.
        through = {(*each[:2], *each[3:]): each for each in (*self._flows, *counts)}
        for ident, drops in dropped:
            is_known = bool(ident[2]) or ident in counts
            flow = ident if is_known else through.get((*ident[:2], *ident[3:]), ident)
            counts.setdefault(flow, [0] * 6)[2] += drops
        for found in counts.values():
            # Conntrack keeps no connection whose first packet is dropped.
            found[0] = found[0] or found[2]
        return counts


def _nic_bytes(name: str, state: NodeState, evidence: Evidence) -> dict[str, int]:
    """Return the bytes that each NIC of a machine has received and sent."""
    machine = evidence.topology.by_name.get(name)
    nics = {each.name for each in machine.interfaces} if machine else set()
    devices = (each for each in state["namespaces"][0]["devices"] if each["name"] in nics)
    return {each["name"]: each["rx_bytes"] + each["tx_bytes"] for each in devices}


def _counters(name: str, state: NodeState, evidence: Evidence) -> tuple[int, int]:
    """Return the bytes through a machine's NICs, and the packets that it has dropped."""
    drops = state["namespaces"][0]["drops"]
    dropped = sum(count for reason, count in drops.items() if reason not in ROUTINE_DROPS)
    return sum(_nic_bytes(name, state, evidence).values()), dropped


def _probed_ports(pod: Object) -> Iterator[int]:
    """Yield the ports to which the kubelet sends a pod's probes."""
    named = {port.get("name"): port["containerPort"] for port in objects.container_ports(pod)}
    for container in pod["spec"]["containers"]:
        for probe, handler in itertools.product(_PROBES, _PROBE_HANDLERS):
            if port := (container.get(probe) or {}).get(handler, {}).get("port"):
                yield named.get(port, port)


class _Names:
    """Finds the pods, machines and Services that addresses stand for."""

    def __init__(self, evidence: Evidence) -> None:
        self._evidence = evidence
        self._machines = {
            format_ip(ip): machine.name for ip, machine in evidence.topology.by_address.items()
        }
        self._pods: dict[str, Object] = {}
        self._owners: dict[str, Owner] = {}
        # The keys of Services by their addresses, and of those with node ports by their endpoints.
        self._services: dict[str, str] = {}
        self._node_ports: dict[tuple[str, int], str] = {}
        for view in map(evidence.of_version, evidence.versions):
            self._pods.update(view.pods_by_address)
            self._owners.update(view.owners)
            for service in view.all("Service"):
                self._add_service(service, view)

    def _add_service(self, service: Object, view: Evidence) -> None:
        name = object_key("service", service)
        for address in (service["spec"].get("clusterIP"), *objects.external_addresses(service)):
            self._services[address] = name
        if any(port.get("nodePort") for port in objects.ports_of(service)):
            for endpoint in objects.endpoints_of(service, None, view):
                self._node_ports[endpoint.ip, endpoint.port] = name

    def _home(self, address: str) -> str:
        """Return the machine that has an address, or runs the pod that has it; else ""."""
        if (pod := self._pods.get(address)) is not None:
            return objects.machine_of(pod["spec"].get("nodeName", ""), self._evidence)
        owner = self._owners.get(address)
        return self._machines.get(address) or (owner.node if owner else "")

    def _key(self, address: str) -> str:
        if (pod := self._pods.get(address)) is not None:
            return object_key("pod", pod)
        if address in self._services:
            return self._services[address]
        home = self._home(address)
        return key("machine", home) if home else key("address", address)

    def ident(self, each: Conversation) -> _Ident:
        service = self._services.get(each["address"], "")
        if not service and each["address"] != each["server"]:
            service = self._node_ports.get((each["server"], each["port"]), "")
        ends = self._key(each["client"]), self._key(each["server"])
        return *ends, service, each["protocol"], each["port"]

    def is_routing(self, each: Conversation) -> bool:
        """Whether it is a session between a routed cluster's machines."""
        is_between = each["client"] in self._machines and each["server"] in self._machines
        return is_between and each["port"] in _ROUTING_PORTS and self._evidence.topology.is_routed

    def is_routine(self, each: Conversation) -> bool:
        """Whether it is the control plane's scrape of a node, or a kubelet's check of a pod."""
        client = self._evidence.topology.by_name.get(self._machines.get(each["client"], ""))
        if client is not None and client.kind == "server" and each["server"] in self._machines:
            return True
        pod = self._pods.get(each["address"])
        if pod is None or self._key(each["client"]) != key("machine", self._home(each["address"])):
            return False
        return each["port"] in _probed_ports(pod)

    def is_counted_on(self, machine: str, each: Conversation) -> bool:
        """Whether this is the one of the machines on a conversation's path that counts it.

        That is the client's node, and for a client outside the nodes the one that it addressed.
        """
        known = self._evidence.topology.by_name
        home = self._home(each["client"])
        if home in known and known[home].kind == "node":
            return machine == home
        is_node = machine in known and known[machine].kind == "node"
        return is_node and (
            each["address"] != each["server"] or machine == self._home(each["server"])
        )
