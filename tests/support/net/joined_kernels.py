"""Several kernels joined in memory: batches that leave one NIC arrive at another.

Time is virtual: only the test advances it.
"""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

from podwire.emulator.net.addr import V6, Prefix, parse_ip
from podwire.emulator.net.stack.devices.underlay import GsoPacket
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.kernel import Kernel
from tests.support.net.translate import address, translate

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.sock.ping import EchoResponse

MAX_TURNS = 1000


class Segment:
    """A network segment of nodes 172.17.4.201, .202 … with flannel's vxlan between them."""

    def __init__(
        self, nodes: int = 2, *, whole: bool = False, version: int = 4, outer: int = 0
    ) -> None:
        """``whole``: they send each other GSO packets without segmenting them.

        ``version`` is the IP version of pods, and ``outer`` that of the tunnel if it differs.  The
        methods translate IPv4 addresses in text to the pods' version.
        """
        self.version, self.outer = version, outer or version
        self.pod_mtu = 1450 if self.outer == 4 else 1430
        self.wholes = 0
        self.now = 0.0
        self.lost: list[str] = []
        self.kernels: list[Kernel] = []
        self.down: set[int] = set()
        for number in range(nodes):
            self.kernels.append(self._make(number))
            self.kernels[-1].root.device("eth0").takes_gso = lambda ip: whole
            self.kernels[-1].root.device("eth0").table.all_send_frames = True
        for number in range(nodes):
            for other in range(nodes):
                if other != number:
                    self._introduce(number, other)

    def node_ip(self, number: int) -> int:
        return parse_ip(f"172.17.4.{201 + number}")

    def node_address(self, number: int, version: int = 0) -> int:
        return address(f"172.17.4.{201 + number}", version or self.version)

    def ip(self, text: str) -> int:
        return address(text, self.version)

    def prefix(self, text: str) -> Prefix:
        return Prefix.parse_any(translate(text, self.version))

    def restore(self, ns: NetNs, rules: str) -> None:
        ns.netfilter.of(self.version).restore(translate(rules, self.version))

    def subnet(self, number: int) -> Prefix:
        return self.prefix(f"10.2.{1 + number}.0/24")

    def _enable_ipv6(self, ns: NetNs) -> None:
        if 6 in (self.version, self.outer):
            ns.sysctl["net.ipv6.conf.default.accept_dad"] = 0

    def _make(self, number: int) -> Kernel:
        has_ipv6 = 6 in (self.version, self.outer)
        rng = random.Random(number)
        kernel = Kernel(f"node-{number}", clock=lambda: self.now, rng=rng, ipv6=has_ipv6)
        root, subnet = kernel.root, self.subnet(number)
        self._enable_ipv6(root)
        root.link_add("eth0", "underlay")
        root.link_set("eth0", up=True)
        root.addr_add("eth0", self.node_ip(number), 24)
        if has_ipv6:
            root.addr_add("eth0", self.node_address(number, 6), 120)
        root.link_add(
            "flannel.1",
            "vxlan",
            vni=1,
            local=self.node_address(number, self.outer),
            dev="eth0",
            port=8472,
            learning=False,
        )
        root.link_set("flannel.1", up=True)
        root.addr_add("flannel.1", subnet.network, subnet.width)
        root.link_add("cni0", "bridge", mtu=self.pod_mtu)
        root.link_set("cni0", up=True)
        root.addr_add("cni0", subnet.host(1), subnet.length)
        return kernel

    def _introduce(self, number: int, other: int) -> None:
        root, theirs = self.kernels[number].root, self.kernels[other].root
        nic = root.device("eth0")
        nic.peer_set(self.node_ip(other), theirs.link("eth0").mac)
        if 6 in (self.version, self.outer):
            nic.table.add_ipv6(self.node_address(other, 6), self.node_ip(other))
        subnet, vtep = self.subnet(other), theirs.link("flannel.1").mac
        root.neigh_replace("flannel.1", subnet.network, vtep)
        root.fdb_replace("flannel.1", vtep, self.node_address(other, self.outer))
        root.route_replace(Route(subnet, gateway=subnet.network, dev="flannel.1", onlink=True))

    def pod(self, number: int, host: int) -> NetNs:
        """Wire a pod of address ``subnet.host`` to a node's bridge."""
        kernel, subnet = self.kernels[number], self.subnet(number)
        pod = kernel.netns_add(f"pod-{host}")
        self._enable_ipv6(pod)
        pod.link_set("lo", up=True)
        pod.link_add("eth0", "veth", mtu=self.pod_mtu, peer=f"veth{host}", peer_ns=kernel.root)
        kernel.root.link_set(f"veth{host}", master="cni0", up=True)
        pod.link_set("eth0", up=True)
        pod.addr_add("eth0", subnet.host(host), subnet.length)
        pod.route_add(
            Route(Prefix(V6 if self.version == 6 else 0, 0), gateway=subnet.host(1), dev="eth0")
        )
        return pod

    # -- moving batches and time -----------------------------------------------------------------

    def settle(self) -> None:
        """Do everything that is due now, until nothing moves."""
        for _ in range(MAX_TURNS):
            moved = False
            for number, kernel in enumerate(self.kernels):
                at = kernel.get_timer()
                if at is not None and at <= self.now:
                    kernel.handle_timer()
                    moved = True
                for item in kernel.root.device("eth0").take_egress():
                    moved = True
                    self._move(number, item)
            if not moved:
                return
        raise AssertionError(f"still moving after {MAX_TURNS} turns at {self.now}")

    def _move(self, number: int, item) -> None:
        other = item.dst_ip - self.node_ip(0)
        if not 0 <= other < len(self.kernels) or other in self.down:
            return
        nic = self.kernels[other].root.device("eth0")
        if isinstance(item, GsoPacket):
            self.wholes += 1
            nic.receive_gso(self.node_ip(number), item)
        elif item.kind == "vxlan":
            nic.receive_vxlan(self.node_ip(number), item.src_port, item.payload, item.segment_size)
        else:
            nic.receive_carrier(item.payload, item.segment_size)

    def advance(self, seconds: float) -> None:
        """Let time pass, stopping at every timer on the way."""
        end = self.now + seconds
        while True:
            self.settle()
            times = [at for k in self.kernels if (at := k.get_timer()) is not None]
            at = min(times, default=None)
            if at is None or at > end:
                break
            self.now = max(at, self.now)
        self.now = end
        self.settle()

    def ping(
        self, ns: NetNs, dst: str, *, size: int = 56, ttl: int = 0, df: bool = True
    ) -> EchoResponse | None:
        """Send one echo request and wait up to 5 s for what comes back."""
        sock = ns.sockets.ping_open()
        sock.send(self.ip(dst), 1, bytes(size), ttl=ttl, dont_fragment=df)
        self.settle()
        answer = sock.receive()
        if answer is None:
            self.advance(5.0)
            answer = sock.receive()
        sock.close()
        return answer
