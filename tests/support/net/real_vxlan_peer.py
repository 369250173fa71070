"""A real kernel's vxlan device as the other node; run it in a new network namespace.

The emulated node's NIC is joined to it by a real UDP socket; what crosses is checked by Linux.
VXLAN over IPv6 crosses a packet socket instead, with the headers and checksums that the node wrote.
The arguments are the IP versions inside and outside the tunnel.  Prints one JSON object.
"""

from __future__ import annotations

import contextlib
import json
import os
import random
import selectors
import socket
import subprocess
import sys
import time

from podwire.emulator.net.addr import V6, Prefix, parse_ip, parse_mac
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.net.wire import ip
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV6
from tests.support.net.translate import address, translate

OUR_MAC, REAL_MAC = "02:00:00:00:00:0a", "02:00:00:00:00:0b"
OURS, REAL = ("172.31.0.1", 8472), ("172.31.0.2", 8472)
OUR_NIC, REAL_NIC = "02:00:00:00:00:01", "02:00:00:00:00:02"
TOTAL = 300_000

# The real node is a second namespace behind a veth: Linux sends no VXLAN to a local address.
NEAR = f"""
set -e
ip link set lo up
ip link add real0 address {OUR_NIC} type veth peer name eth0 address {REAL_NIC} netns {{pid}}
ip addr add 172.31.0.1/24 dev real0
ip link set real0 up
"""
FAR_TUNNEL = f"""
set -e
ip link set lo up
ip link set eth0 up
ip addr add 172.31.0.2/24 dev eth0
ip neigh add 172.31.0.1 lladdr {OUR_NIC} dev eth0 nud permanent
ip link add flannel.1 address {REAL_MAC} mtu 1450 type vxlan id 1 local 172.31.0.2 dev eth0 \
    dstport 8472 nolearning
bridge fdb add {OUR_MAC} dev flannel.1 dst 172.31.0.1
"""
FAR_ROUTES = f"""
ip link set flannel.1 up
ip addr add 10.2.9.0/32 dev flannel.1
ip neigh add 10.2.1.0 lladdr {OUR_MAC} dev flannel.1 nud permanent
ip route add 10.2.1.0/24 via 10.2.1.0 dev flannel.1 onlink
"""
NO_DAD = "for name in default eth0; do echo 0 > /proc/sys/net/ipv6/conf/$name/accept_dad; done"


# Without ``ethtool -K flannel.1 tx off gso off tso off`` Linux leaves inner checksums to a NIC that
# is not there.  STXCSUM, SGSO, STSO of linux/ethtool.h by SIOCETHTOOL.
OFFLOADS_OFF = """
import ctypes, fcntl, socket, struct
sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
for dev in (b"flannel.1", b"eth0"):
    for command in (0x17, 0x24, 0x1F):
        value = ctypes.create_string_buffer(struct.pack("II", command, 0), 8)
        fcntl.ioctl(sock, 0x8946, struct.pack("16sP16x", dev, ctypes.addressof(value)))
"""
ECHO_SERVER = """
import socket
family = socket.getaddrinfo("10.2.9.0", 7000)[0][0]
with socket.create_server(("10.2.9.0", 7000), family=family) as server:
    print("ready", flush=True)
    connection, _ = server.accept()
    with connection:
        while data := connection.recv(65536):
            connection.sendall(data)
"""


class Node:
    """The emulated node, with one pod."""

    def __init__(self, version: int, outer: int) -> None:
        self.outer = outer
        rng, has_ipv6 = random.Random(1), 6 in (version, outer)
        self.kernel = Kernel("node-0", clock=time.monotonic, rng=rng, ipv6=has_ipv6)
        root = self.kernel.root
        self.pod = self.kernel.netns_add("pod")
        for ns in (root, self.pod) if has_ipv6 else ():
            ns.sysctl["net.ipv6.conf.default.accept_dad"] = 0
        own, other = address(OURS[0], outer), address(REAL[0], outer)
        root.link_add("eth0", "underlay")
        root.link_set("eth0", up=True)
        root.addr_add("eth0", parse_ip(OURS[0]), 24)
        if outer == 6:
            root.addr_add("eth0", own, 120)
        root.link_add(
            *("flannel.1", "vxlan"),
            mac=parse_mac(OUR_MAC),
            mtu=1450,
            vni=1,
            local=own,
            dev="eth0",
            learning=False,
        )
        ours, theirs = (Prefix.parse_any(translate(f"10.2.{n}.0/24", version)) for n in (1, 9))
        root.link_set("flannel.1", up=True)
        root.addr_add("flannel.1", ours.network, ours.width)
        root.link_add("cni0", "bridge", mtu=1450)
        root.link_set("cni0", up=True)
        root.addr_add("cni0", ours.host(1), ours.length)
        self.peer = parse_ip(REAL[0])
        self.nic = root.device("eth0")
        self.nic.peer_set(self.peer, parse_mac(REAL_NIC))
        if outer == 6:
            self.nic.table.add_ipv6(other, self.peer)
        root.neigh_replace("flannel.1", theirs.network, parse_mac(REAL_MAC))
        root.fdb_replace("flannel.1", parse_mac(REAL_MAC), other)
        root.route_add(Route(theirs, gateway=theirs.network, dev="flannel.1", onlink=True))
        self.pod.link_add("eth0", "veth", mtu=1450, peer="veth0", peer_ns=root)
        root.link_set("veth0", master="cni0", up=True)
        self.pod.link_set("eth0", up=True)
        self.pod.addr_add("eth0", ours.host(2), ours.length)
        self.pod.route_add(Route(Prefix(V6 if version == 6 else 0, 0), gateway=ours.host(1)))
        if outer == 6:
            self.sock = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)
            self.sock.bind(("real0", ETHERTYPE_IPV6))
        else:
            self.sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            self.sock.bind(OURS)
        self.sock.setblocking(False)
        self.selector = selectors.DefaultSelector()
        self.selector.register(self.sock, selectors.EVENT_READ)

    def turn(self) -> None:
        """Send pending packets, wait a moment, and receive what arrived."""
        at = self.kernel.get_timer()
        if at is not None and at <= time.monotonic():
            self.kernel.handle_timer()
        for item in self.nic.take_egress():
            size = item.segment_size or len(item.payload)
            for start in range(0, len(item.payload), size):
                payload = item.payload[start : start + size]
                if item.kind == "vxlan":
                    self.sock.sendto(payload, REAL)
                elif ip.is_ipv6(payload):
                    self.sock.sendto(payload, ("real0", ETHERTYPE_IPV6, 0, 0, parse_mac(REAL_NIC)))
        self.selector.select(0.002)
        with contextlib.suppress(BlockingIOError):
            for _ in range(64):
                payload, source = self.sock.recvfrom(65536)
                if self.outer == 4:
                    self.nic.receive_vxlan(self.peer, source[1], payload, 0)
                elif ip.protocol(payload) == socket.IPPROTO_UDP:
                    self.nic.receive_carrier(payload, 0, self.peer)

    def until(self, ready, seconds: float = 10.0) -> None:
        end = time.monotonic() + seconds
        while not ready():
            if time.monotonic() > end:
                raise TimeoutError(f"{ready} after {seconds} s")
            self.turn()


def main() -> None:
    """Ping the real kernel, let it ping us, and move bytes both ways over its TCP."""
    with subprocess.Popen(["unshare", "-n", "sleep", "60"]) as far:
        try:
            converse(far.pid, *map(int, sys.argv[1:]))
        finally:
            far.kill()


def converse(pid: int, version: int, outer: int) -> None:
    """Everything once the other namespace exists."""
    there = ["nsenter", "-t", str(pid), "-n"]
    end = time.monotonic() + 60
    while os.readlink(f"/proc/{pid}/ns/net") == os.readlink("/proc/self/ns/net"):
        if time.monotonic() > end:
            raise TimeoutError("no second namespace")
        time.sleep(0.01)
    subprocess.run(["sh", "-c", NEAR.format(pid=pid)], check=True)
    far = translate(FAR_TUNNEL, outer) + translate(FAR_ROUTES, version)
    subprocess.run([*there, "sh", "-c", (NO_DAD if version == 6 else "") + far], check=True)
    subprocess.run([*there, sys.executable, "-c", OFFLOADS_OFF], check=True)
    node = Node(version, outer)
    answers = []
    sock = node.pod.sockets.ping_open()
    sock.send(address("10.2.9.0", version), 1, bytes(1000))

    def answered() -> bool:
        answer = sock.receive()
        answers.extend([answer] if answer is not None else [])
        return bool(answers)

    node.until(answered)
    theirs = subprocess.Popen(
        [*there, "ping", "-c", "3", "-i", "0.2", "-n", translate("10.2.1.2", version)],
        stdout=subprocess.PIPE,
        text=True,
    )
    node.until(lambda: theirs.poll() is not None)
    ping_text = theirs.communicate()[0]

    server = subprocess.Popen(
        [*there, sys.executable, "-c", translate(ECHO_SERVER, version)],
        stdout=subprocess.PIPE,
        text=True,
    )
    assert server.stdout is not None
    assert server.stdout.readline() == "ready\n"
    connection = node.pod.sockets.tcp_connect(Endpoint(address("10.2.9.0", version), 7000))
    node.until(lambda: connection.connected)
    data = random.Random(2).randbytes(TOTAL)
    connection.send(data)
    got = bytearray()

    def all_back() -> bool:
        got.extend(connection.read())
        return len(got) >= TOTAL

    node.until(all_back)
    connection.close(now=time.monotonic())
    node.until(lambda: server.poll() is not None)
    server.communicate()
    print(
        json.dumps(
            {
                "ttl": answers[0].ttl,
                "ping": ping_text,
                "same": bytes(got) == data,
                "hits": node.kernel.flows.hits,
                "bad": node.kernel.root.drops["bad_checksum"].packets,
            }
        )
    )


if __name__ == "__main__":
    main()
