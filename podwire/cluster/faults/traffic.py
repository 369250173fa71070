"""Turns the flows in the nodes' tallies into the paths that the user's traffic took.

One connection can appear several times: before and after NAT on its client's node, and as replies
on its server's.  The verdict and its message need it once, with the pod and the machine of each
end.  Everything here is pure.
"""

from __future__ import annotations

import ipaddress
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.text.phrases import counted
from podwire.emulator.host.control.fault_tallies import DNS_PORT
from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.faults import MACHINE, machine
from podwire.emulator.net.topology import Topology

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Sequence

    from podwire.cluster.faults.counts import Ledger
    from podwire.emulator.host.control.fault_tallies import SentFlow
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.net.faults import LinkFault

# The paths that a description names.
MAX_PATHS: Final = 3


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
    # From the client to the server, and back.
    forward: bool
    backward: bool

    @property
    def is_dns(self) -> bool:
        """Whether it is a DNS query."""
        return self.flow["dialed_port"] == DNS_PORT

    @property
    def is_translated(self) -> bool:
        """Whether the client has dialed another address than the server's, such as a Service's."""
        return self.flow["dialed"] != self.flow["server"]

    @property
    def is_opaque(self) -> bool:
        """Whether its real server may be unknown, as behind a load balancer or a node's port."""
        is_direct = self.flow["is_reply"] or self.flow["protocol"] == "ICMP"
        return not (self.server.pod or self.is_translated or is_direct)

    @property
    def machines(self) -> tuple[str, str]:
        """The machines of both ends."""
        return self.client.machine, self.server.machine

    def __str__(self) -> str:
        flow, client = self.flow, str(self.client)
        if flow["is_from_host"]:
            client = f"the host, through its entrance on {self.client.machine}"
        elif not self.client.pod and self.client.machine:
            client += " itself"
        port = f" port {flow['port']}" if flow["port"] else ""
        via = f", addressed as {flow['dialed']} port {flow['dialed_port']}"
        return f"{client} → {self.server} ({flow['protocol']}{port}{via * self.is_translated})"


class Traffic:
    """The user's traffic during a link fault or a watch."""

    def __init__(self, fault: LinkFault, ledger: Ledger, status: ClusterStatus) -> None:
        self.fault = fault
        self._ledger = ledger
        self._status = status
        self._topology = Topology.from_json(status["topology"])
        # The machines that the fault names.
        self.named = {each.name for each in fault.targets if each.kind == MACHINE}
        self.tallies = [tally for _, tally in ledger.tallies(fault)]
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
        if self.fault.involves_pods:
            return Path(flow, client, server, flow["forward"], flow["backward"])
        ends = machine(client.machine), machine(server.machine)
        return Path(
            flow, client, server, self.fault.affects(*ends), self.fault.affects(*ends[::-1])
        )

    def as_dialed(self, path: Path) -> Path:
        """Return a path with the server that its client has dialed."""
        return path._replace(server=self._end(path.flow["dialed"]))

    def is_known(self, restarted: Collection[str] = ()) -> bool:
        """Return whether all working machines but the ``restarted`` have reported all flows."""
        latest = self._ledger.latest
        reporting = {name for name in latest.reports if self._ledger.is_counting(name, self.fault)}
        return (
            latest.is_complete
            and all(name in reporting or name in restarted for name in latest.reports)
            and all(each["has_all_flows"] for each in self.tallies)
        )

    def lacks_backend(self, path: Path) -> bool:
        """Return whether a flow to a Service has ended before its server was chosen."""
        ranges = (self._status["service_cidr"], self._status.get("service_cidr6"))
        address = ipaddress.ip_address(path.server.address)
        return any(address in ipaddress.ip_network(each) for each in ranges if each)

    def is_relayed(self, path: Path) -> bool:
        """Return whether routing chooses a flow's links, among which the fault's may have been."""
        ends = path.machines
        if self.fault.involves_pods or ends[0] == ends[1]:
            return False
        if any(each.name in self.named for each in self._topology.of_kind("router")):
            return True
        return not self._topology.has_two_way_link(*ends) or self._ledger.separates(*ends)

    @property
    def main_paths(self) -> list[Path]:
        """The paths without DNS queries, which only accompany the traffic that a test is about."""
        return [each for each in self.paths if not each.is_dns] or self.paths

    def describe(self) -> list[str]:
        """Return the lines that say where the traffic went."""
        if not self.paths:
            return ["The test's programs and commands sent no requests while it was active."]
        return ["The test's traffic took these paths:", *listed(map(str, self.main_paths), "path")]


def listed(texts: Iterable[str], noun: str) -> list[str]:
    """Return the indented lines for the first few different paths or connections."""
    lines = [f"  {each}" for each in dict.fromkeys(texts)]
    if len(lines) > MAX_PATHS:
        lines[MAX_PATHS:] = [f"  and {counted(len(lines) - MAX_PATHS, f'more {noun}')}"]
    return lines


def _without_repeats(flows: Sequence[tuple[str, SentFlow]]) -> list[tuple[str, SentFlow]]:
    """Keep one view of each flow: the client's, after NAT, unless only the server has one."""
    requests = [(name, flow) for name, flow in flows if not flow["is_reply"]]
    # A request that was seen before NAT names a Service, so a view with the real server wins.
    translated = {(name, _dialed(flow)) for name, flow in flows if flow["dialed"] != flow["server"]}
    requests = [
        (name, flow)
        for name, flow in requests
        if flow["dialed"] != flow["server"] or (name, _dialed(flow)) not in translated
    ]
    # A reply stays only if no request names its server, or if it has displaced its request above.
    servers = {(flow["server"], flow["port"]) for _, flow in requests}
    unseen = translated - {(name, _dialed(flow)) for name, flow in requests}
    unseen &= {(name, _dialed(flow)) for name, flow in flows if not flow["is_reply"]}
    kept = requests + [
        (name, flow)
        for name, flow in flows
        if flow["is_reply"]
        and ((flow["server"], flow["port"]) not in servers or (name, _dialed(flow)) in unseen)
    ]
    # A first packet that waits for ARP is seen before NAT.
    opened = {_dialed(flow) for _, flow in flows if flow["is_new"]}
    return [(name, flow | {"is_new": _dialed(flow) in opened}) for name, flow in kept]


def _dialed(flow: SentFlow) -> tuple[str, str, int, bool, str]:
    return flow["client"], flow["dialed"], flow["dialed_port"], flow["is_probe"], flow["hostname"]


def link_remedies(fault: LinkFault, paths: Sequence[Path]) -> Iterator[str]:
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
        elif fault.involves_pods and path.client.pod.partition("/")[2].startswith("call-"):
            yield "call() creates a pod for each call: pass pod= to use that of the fault"
