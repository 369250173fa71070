"""Decides whether a link fault has missed the user's traffic, and describes the traffic's path.

A fault that has matched none of the user's packets can still have had its effect: it may have
caused a detour or a failover, or another fault may have stopped the packets before it.  A miss is
reported only if none of these is possible.  Everything here is pure.
"""

from __future__ import annotations

import ipaddress
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.text.phrases import counted
from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.faults import MACHINE, machine
from podwire.emulator.net.topology import Topology

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.cluster.faults.counts import Ledger
    from podwire.emulator.host.control.fault_tallies import SentFlow
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.net.faults import LinkFault

# The paths that a description names.
MAX_PATHS: Final = 3
_DNS_PORT: Final = 53
_NODE_PORTS: Final = range(30000, 32768)


class Period(NamedTuple):
    """How long a fault lasted, and whether another fault was active during some of that time."""

    duration_s: float
    has_other_faults: bool


class End(NamedTuple):
    """One end of a flow; ``machine`` and the key of the ``pod`` are "" if there is none."""

    address: str
    machine: str
    pod: str

    def __str__(self) -> str:
        return f"pod {self.pod} on {self.machine}" if self.pod else self.machine or self.address


class Path(NamedTuple):
    """A flow with its ends, and whether the fault's sides and direction fit each way."""

    flow: SentFlow
    client: End
    server: End
    forward: bool
    backward: bool

    @property
    def is_dns(self) -> bool:
        """Whether it is a DNS query."""
        return self.flow["dialed_port"] == _DNS_PORT

    @property
    def is_translated(self) -> bool:
        """Whether the client has dialed another address than the server's, such as a Service's."""
        return self.flow["dialed"] != self.flow["server"]

    @property
    def is_to_node_port(self) -> bool:
        """Whether a pod has called a NodePort, which another node may have passed on."""
        is_to_node = bool(self.server.machine and not self.server.pod)
        return bool(self.client.pod) and is_to_node and self.flow["dialed_port"] in _NODE_PORTS

    def __str__(self) -> str:
        flow, client = self.flow, str(self.client)
        if flow["is_from_host"]:
            client = f"the host, through its entrance on {self.client.machine}"
        elif not self.client.pod and self.client.machine:
            client += " itself"
        port = f" port {flow['port']}" if flow["port"] else ""
        via = f", addressed as {flow['dialed']} port {flow['dialed_port']}"
        return f"{client} → {self.server} ({flow['protocol']}{port}{via * self.is_translated})"


def describe_miss(fault: LinkFault, ledger: Ledger, status: ClusterStatus, period: Period) -> str:
    """Return where the traffic went instead of through a fault, and a remedy; "" without a miss."""
    if not _has_matched_nothing(fault, ledger, period):
        return ""
    case = _Case(fault, ledger, status, period)
    if not case.paths or case.is_about_the_cluster() or case.may_have_had_an_effect():
        return ""
    # Queries only accompany the traffic that a test is about.
    paths = [each for each in case.paths if not each.is_dns] or case.paths
    texts = [*dict.fromkeys(map(str, paths))]
    lines = [f"  {each}" for each in texts[:MAX_PATHS]]
    if len(texts) > MAX_PATHS:
        lines.append(f"  and {counted(len(texts) - MAX_PATHS, 'more path')}")
    remedy = next(_remedies(fault, paths), "Name the pods or nodes of that path")
    return "\n".join((*lines, remedy))


def met_no_traffic(fault: LinkFault, ledger: Ledger, status: ClusterStatus, period: Period) -> bool:
    """Return whether the user's programs sent nothing during a fault that is about them."""
    if not _has_matched_nothing(fault, ledger, period):
        return False
    case = _Case(fault, ledger, status, period)
    return not case.paths and not case.is_about_the_cluster()


def _has_matched_nothing(fault: LinkFault, ledger: Ledger, period: Period) -> bool:
    """Return whether the count is certainly 0, and all flows are known."""
    if ledger.latest.silent and not period.has_other_faults:
        return False  # those machines may have counted packets
    has_all_flows = all(tally["has_all_flows"] for _, tally in ledger.tallies(fault))
    return ledger.count(fault).packets == 0 and has_all_flows


class _Case:
    """The traffic during a fault that has matched none of it."""

    def __init__(
        self, fault: LinkFault, ledger: Ledger, status: ClusterStatus, period: Period
    ) -> None:
        self._fault = fault
        self._ledger = ledger
        self._status = status
        self._period = period
        self._topology = Topology.from_json(status["topology"])
        self._named = {each.name for each in fault.targets if each.kind == MACHINE}
        flows = [(name, flow) for name, tally in ledger.tallies(fault) for flow in tally["flows"]]
        # The ledger lacks the pods that were deleted before it was read.
        self._senders = {
            flow["server" if flow["is_reply"] else "client"]: (name, flow["sender"])
            for name, flow in flows
            if flow["sender"]
        }
        # A probe's flow serves only to remove the replies that the server's node has reported.
        self.paths = [
            self._path(name, flow) for name, flow in _without_repeats(flows) if not flow["is_probe"]
        ]

    def _end(self, address: str) -> End:
        if found := self._senders.get(address) or self._ledger.addresses.get(address):
            return End(address, *found)
        known = self._topology.by_address.get(parse_address(address))
        return End(address, known.name if known and known.kind != "gateway" else "", "")

    def _path(self, node: str, flow: SentFlow) -> Path:
        client, server = self._end(flow["client"]), self._end(flow["server"])
        if flow["is_from_host"]:
            client = client._replace(machine=node)
        if self._fault.involves_pods:
            return Path(flow, client, server, flow["forward"], flow["backward"])
        ends = machine(client.machine), machine(server.machine)
        return Path(
            flow, client, server, self._fault.affects(*ends), self._fault.affects(*ends[::-1])
        )

    def is_about_the_cluster(self) -> bool:
        """Return whether the fault separates machines from the API server or etcd."""
        servers = {each.name for each in self._topology.of_kind("server")}
        return not self._fault.involves_pods and not self._named.isdisjoint(servers)

    def may_have_had_an_effect(self) -> bool:
        """Return whether the traffic may have gone another way without the fault."""
        if self._period.has_other_faults and all(each.is_dns for each in self.paths):
            return True  # the programs may never have learned an address
        if any(self._is_between_sides(each) or self._lacks_backend(each) for each in self.paths):
            return True
        has_loss = bool(self._fault.impairment.loss or self._fault.impairment.mtu)
        return has_loss and (
            self._may_have_caused_failover() or any(map(self._is_relayed, self.paths))
        )

    def _is_between_sides(self, path: Path) -> bool:
        """Return whether only a detour or an earlier fault has kept a flow from the fault."""
        flow = path.flow
        if self._fault.impairment.port not in (0, flow["port"], flow["dialed_port"]):
            return False
        if flow["protocol"] != "UDP":
            return path.forward or path.backward
        return path.forward or (
            path.backward and (flow["is_reply"] or self._period.has_other_faults)
        )

    def _lacks_backend(self, path: Path) -> bool:
        """Return whether a flow to a Service has ended before its server was chosen."""
        ranges = (self._status["service_cidr"], self._status.get("service_cidr6"))
        address = ipaddress.ip_address(path.server.address)
        return any(address in ipaddress.ip_network(each) for each in ranges if each)

    def _may_have_caused_failover(self) -> bool:
        """Return whether the fault may have taken pods out of a Service that was then called."""
        if not any(each.is_translated for each in self.paths):
            return False
        if self._fault.involves_pods:
            return any(tally["has_probes"] for _, tally in self._ledger.tallies(self._fault))
        hosts = {name for name, pod in self._ledger.addresses.values() if pod}
        is_isolated = not self._fault.far and not self._named.isdisjoint(hosts)
        return is_isolated and self._period.duration_s >= self._status.get("not_ready_after_s", 0)

    def _is_relayed(self, path: Path) -> bool:
        """Return whether routing chooses a flow's links, among which the fault's may have been."""
        ends = path.client.machine, path.server.machine
        if self._fault.involves_pods or ends[0] == ends[1]:
            return False
        if any(each.name in self._named for each in self._topology.of_kind("router")):
            return True
        return not self._topology.has_two_way_link(*ends) or self._ledger.separates(*ends)


def _without_repeats(flows: Sequence[tuple[str, SentFlow]]) -> list[tuple[str, SentFlow]]:
    """Keep one view of each flow: the client's, after NAT, unless only the server has one."""
    requests = [(name, flow) for name, flow in flows if not flow["is_reply"]]
    translated = {_dialed(flow) for _, flow in requests if flow["dialed"] != flow["server"]}
    requests = [
        (name, flow)
        for name, flow in requests
        if flow["dialed"] != flow["server"] or _dialed(flow) not in translated
    ]
    servers = {(flow["server"], flow["port"]) for _, flow in requests}
    replies = (each for each in flows if each[1]["is_reply"])
    return requests + [
        each for each in replies if (each[1]["server"], each[1]["port"]) not in servers
    ]


def _dialed(flow: SentFlow) -> tuple[str, str, int, bool]:
    return flow["client"], flow["dialed"], flow["dialed_port"], flow["is_probe"]


def _remedies(fault: LinkFault, paths: Sequence[Path]) -> Iterator[str]:
    """Yield the likely mistakes, the most specific first."""
    for path in paths:
        if (port := fault.impairment.port) and (path.forward or path.backward):
            yield f"The fault applies only to port {port}: change port="
        elif path.backward:
            yield "The fault applies only in the other direction: swap its sides, or omit one_way="
    pods = [end.pod.partition("/") for path in paths for end in (path.client, path.server)]
    for target in fault.targets:
        for namespace, _, name in pods:
            if target.namespace not in ("", namespace) and name.startswith(target.name):
                yield f"The fault's pods are in {target.namespace}: pass namespace={namespace!r}"
    for path in paths:
        if not fault.involves_pods and path.client.machine == path.server.machine:
            yield f"That traffic stays on {path.client.machine}: name pods, or pass node="
        elif path.flow["is_from_host"]:
            yield (
                "An address from url() or a NodePort on the host bypasses the client's pod: use "
                "the Service's name in served code, and session(pod=…) in the test"
            )
        elif fault.involves_pods and fault.far and path.is_to_node_port:
            yield (
                "A NodePort masquerades its client, so a fault between pods does not recognize "
                "that traffic: call the Service by its name, or name the nodes"
            )
        elif fault.involves_pods and path.client.pod.partition("/")[2].startswith("call-"):
            yield "call() creates a pod for each call: pass pod= to use that of the fault"
