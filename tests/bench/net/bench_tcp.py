"""TCP pod to pod across two node processes: ``python -m tests.bench.net.bench_tcp [seconds]``.

``--networks gossip,calico`` measures these in turn, ``--rounds`` times, and prints their ratio.
``--networks flannel6,flannel`` compares IPv6 in VXLAN over IPv6 with IPv4.

Each process is a node as flannel leaves it (eth0, flannel.1, cni0, one pod); between them real
VXLAN datagrams cross the loopback.  One pod writes a stream as fast as it can, the other reads.
Target: 150 Mbit/s, ideally 1 Gbit/s.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import random
import statistics
import sys
import time
from typing import TYPE_CHECKING

from podwire.emulator.host.sockets.peer_uid import PeerUidCheck
from podwire.emulator.net.addr import V6, Prefix, format_ip, parse_address, parse_ip
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.records import NeighState
from podwire.emulator.net.udp.underlay import UnderlayDriver
from tests.bench.net.tcp_networks import NETWORKS

if TYPE_CHECKING:
    from collections.abc import Sequence

HOSTS = ("127.78.1.1", "127.78.1.2")
GATEWAY = parse_ip("172.17.4.1")
NODES = (parse_ip("172.17.4.201"), parse_ip("172.17.4.202"))
SUBNETS = (Prefix.parse("10.2.1.0/24"), Prefix.parse("10.2.2.0/24"))
NODES6 = (parse_address("fd00:172:17::4:201"), parse_address("fd00:172:17::4:202"))
SUBNETS6 = (Prefix.parse_any("fd00:10:244:1::/64"), Prefix.parse_any("fd00:10:244:2::/64"))
CHUNK = bytes(128 * 1024)


def nic_mac(number: int) -> bytes:
    return bytes((2, 0, 172, 17, 4, 201 + number))


def vtep_mac(number: int) -> bytes:
    return bytes((2, 0, 10, 2, 1 + number, 0))


class Node:
    """One node with one pod."""

    def __init__(self, number: int, offload: bool, network: str = "flannel") -> None:
        self.network_type = network
        self.loop = asyncio.get_running_loop()
        self.number = number
        self.is_ipv6 = network == "flannel6"
        self.nodes, self.subnets = (NODES6, SUBNETS6) if self.is_ipv6 else (NODES, SUBNETS)
        kernel = Kernel(hostname=f"node-{number}", clock=self.loop.time, rng=random.Random(number))
        self.kernel = kernel
        root = kernel.root
        self.pod = kernel.netns_add("pod")
        if self.is_ipv6:
            root.sysctl["net.ipv6.conf.all.forwarding"] = 1
            for ns in (root, self.pod):
                ns.sysctl["net.ipv6.conf.default.disable_ipv6"] = 0
                ns.sysctl["net.ipv6.conf.default.accept_dad"] = 0
        root.link_add("eth0", "underlay", mac=nic_mac(number), mtu=1500)
        root.link_set("eth0", up=True)
        root.addr_add("eth0", NODES[number], 24)
        if self.is_ipv6:
            root.addr_add("eth0", NODES6[number], 64)
        self.driver = UnderlayDriver(
            kernel,
            root.devices["eth0"],
            HOSTS[number],
            offload=offload,
            loop=self.loop,
            guard=PeerUidCheck(),
            is_local_peer=lambda host: host in HOSTS,
        )

    async def start(self) -> None:
        """Bind the sockets, then do what the network and the CNI plugin do."""
        await self.driver.start()
        me, other = self.number, 1 - self.number
        self.driver.set_peer(NODES[other], HOSTS[other], mac=nic_mac(other))
        self.kernel.root.sysctl["net.ipv4.ip_forward"] = 1
        # Nodes answer for the gateway of their pods because they have a route to it.
        self.kernel.root.route_replace(Route(Prefix(0, 0), "eth0", gateway=GATEWAY))
        if self.network_type in ("flannel", "flannel6"):
            self._connect_by_flannel(me, other)
        else:
            NETWORKS[self.network_type](self.kernel, me, NODES, SUBNETS)
        self.network = StackNetwork(self.pod, self.loop)

    def _connect_by_flannel(self, me: int, other: int) -> None:
        root, pod = self.kernel.root, self.pod
        subnets, length = self.subnets, self.subnets[me].length
        root.link_add(
            "flannel.1",
            "vxlan",
            mac=vtep_mac(me),
            mtu=1450,
            vni=1,
            local=self.nodes[me],
            dev="eth0",
            port=8472,
            learning=False,
            srcport=self.driver.source_ports,
        )
        root.addr_add("flannel.1", subnets[me].network, subnets[me].width)
        root.link_set("flannel.1", up=True)
        vtep = subnets[other].network
        root.route_replace(Route(subnets[other], "flannel.1", gateway=vtep, onlink=True))
        root.neigh_replace("flannel.1", vtep, vtep_mac(other), NeighState.PERMANENT)
        root.fdb_replace("flannel.1", vtep_mac(other), dst=self.nodes[other])
        root.link_add("cni0", "bridge", mtu=1450)
        root.addr_add("cni0", subnets[me].host(1), length)
        root.link_set("cni0", up=True)
        root.link_add("veth0", "veth", mtu=1450, peer="eth0", peer_ns=pod)
        root.link_set("veth0", master="cni0", up=True)
        pod.link_set("eth0", up=True, mtu=1450)
        pod.addr_add("eth0", subnets[me].host(2), length)
        pod.route_replace(
            Route(Prefix(V6 if self.is_ipv6 else 0, 0), "eth0", gateway=subnets[me].host(1))
        )

    async def close(self) -> None:
        await self.driver.close()


class Sink(asyncio.Protocol):
    """Counts the bytes received until EOF."""

    def __init__(self) -> None:
        self.received = 0
        self.began = 0.0
        self.ended = asyncio.Event()

    def data_received(self, data: bytes) -> None:
        if not self.received:
            self.began = time.perf_counter()
        self.received += len(data)

    def connection_lost(self, error: Exception | None) -> None:
        self.ended.set()


class Source(asyncio.Protocol):
    """Tracks when there is room to write."""

    def __init__(self) -> None:
        self.room = asyncio.Event()
        self.room.set()

    def pause_writing(self) -> None:
        self.room.clear()

    def resume_writing(self) -> None:
        self.room.set()


async def serve(node: Node, ready: int) -> float:
    """Receive one stream, print the throughput and return it in Mbit/s."""
    sink = Sink()
    await node.network.create_server(lambda: sink, None, 5001)
    os.write(ready, b"r")
    began = time.process_time()
    await sink.ended.wait()
    seconds = time.perf_counter() - sink.began
    cpu = (time.process_time() - began) / seconds
    counters = node.driver.counters()
    rate = sink.received * 8 / seconds / 1e6
    print(f"TCP pod to pod, {node.network_type}: {rate:,.0f} Mbit/s")
    print(
        f"  receiver: {cpu:.0%} CPU, {counters.received:,} datagrams, offload {node.driver.offload}"
    )
    return rate


async def send(node: Node, ready: int, seconds: float) -> None:
    """Write for a while, then close."""
    await node.loop.run_in_executor(None, os.read, ready, 1)
    transport, source = await node.network.create_connection(
        Source, format_ip(node.subnets[1 - node.number].host(2)), 5001
    )
    began, cpu = node.loop.time(), time.process_time()
    while node.loop.time() < began + seconds:
        transport.write(CHUNK)
        await source.room.wait()
    cpu = (time.process_time() - cpu) / (node.loop.time() - began)
    info = [row.tcp for row in node.pod.sockets.sockets() if row.proto == "tcp"][-1]
    transport.close()
    while node.pod.sockets.sockets() and node.pod.sockets.sockets()[-1].tcp.send_queue:
        await asyncio.sleep(0.01)
    await asyncio.sleep(0.1)
    print(
        f"  sender: {cpu:.0%} CPU, {node.driver.counters().sent:,} datagrams, "
        f"rtt {info.rtt_s * 1000:.2f} ms, cwnd {info.cwnd}, retransmits {info.retransmits}",
        flush=True,
    )


async def run(
    number: int, pipe: tuple[int, int], seconds: float, offload: bool, network: str
) -> float:
    node = Node(number, offload, network)
    await node.start()
    rate = 0.0
    if number:
        rate = await serve(node, pipe[1])
    else:
        await send(node, pipe[0], seconds)
    await node.close()
    return rate


def measure(seconds: float, offload: bool, network: str) -> float:
    """Fork the two nodes; returns Mbit/s."""
    pipe = os.pipe()
    sys.stdout.flush()
    child = os.fork()
    number = int(bool(child))
    try:
        rate = asyncio.run(run(number, pipe, seconds, offload, network))
    finally:
        if not child:
            sys.stdout.flush()
            os._exit(0)
    os.waitpid(child, 0)
    for end in pipe:
        os.close(end)
    return rate


def main(argv: Sequence[str] = ()) -> None:
    """Print the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seconds", nargs="?", type=float, default=5.0)
    parser.add_argument("--plain", action="store_true", help="without UDP_SEGMENT and UDP_GRO")
    parser.add_argument("--networks", default="flannel", help="flannel, flannel6, gossip, calico")
    parser.add_argument("--rounds", type=int, default=1)
    arguments = parser.parse_args(argv)
    names = arguments.networks.split(",")
    rates: dict[str, list[float]] = {name: [] for name in names}
    for _ in range(arguments.rounds):
        for name in names:
            rates[name].append(measure(arguments.seconds, not arguments.plain, name))
    for name in names[1:]:
        pairs = zip(rates[names[0]], rates[name], strict=True)
        ratio = statistics.median(one / other for one, other in pairs)
        print(f"{names[0]} has {ratio:.2f} times the rate of {name}, median of pairs")


if __name__ == "__main__":
    main(sys.argv[1:])
