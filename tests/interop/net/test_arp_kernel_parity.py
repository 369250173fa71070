"""The emulated ARP layer and Linux receive the same messages under each ARP setting."""

from __future__ import annotations

import json
import subprocess
import sys

import pytest

from podwire.emulator.net.addr import BROADCAST_MAC, ZERO_MAC, format_ip, format_mac, parse_ip
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.wire.arp import REPLY, REQUEST, Arp
from podwire.emulator.net.wire.ethernet import ETHERTYPE_ARP, HEADER_LEN, Frame
from tests.interop.net.test_iproute2_compare import require_iproute2
from tests.support.net.joined_kernels import Segment

pytestmark = pytest.mark.root

OURS, THEIRS, OTHER = (b"\x02\0\0\0\0" + bytes([number]) for number in (1, 2, 3))
SETTINGS = [
    {},
    *({"arp_ignore": value} for value in (1, 2, 3, 8)),
    *({"arp_accept": value} for value in (1, 2)),
    *({name: 1} for name in ("arp_filter", "rp_filter", "proxy_arp", "proxy_arp_pvlan")),
    {"accept_local": 1},
    {"proxy_arp": 1, "medium_id": -1},
]
# lan0 has 192.0.2.1/24; wan0 has 198.51.100.1/24, and 203.0.113.1/32 with scope host.
MESSAGES = [
    [(BROADCAST_MAC, op, THEIRS, sender, target_mac, target)]
    for op, sender, target_mac, target in (
        (REQUEST, "192.0.2.2", ZERO_MAC, "192.0.2.1"),
        (REQUEST, "192.0.2.2", ZERO_MAC, "198.51.100.1"),
        (REQUEST, "192.0.2.2", ZERO_MAC, "203.0.113.1"),
        (REQUEST, "198.51.100.2", ZERO_MAC, "192.0.2.1"),
        (REQUEST, "192.0.2.2", ZERO_MAC, "198.51.100.9"),
        (REQUEST, "192.0.2.2", ZERO_MAC, "192.0.2.9"),
        (REQUEST, "0.0.0.0", ZERO_MAC, "192.0.2.1"),
        (REQUEST, "192.0.2.1", ZERO_MAC, "192.0.2.1"),
        (REQUEST, "192.0.2.2", ZERO_MAC, "192.0.2.2"),
        (REPLY, "192.0.2.2", THEIRS, "192.0.2.2"),
        (REPLY, "198.51.100.2", OURS, "192.0.2.1"),
    )
]
# A second MAC address within the lock time: in a reply, and in gratuitous ARP.
MESSAGES += [
    [*MESSAGES[0], (OURS, REPLY, OTHER, "192.0.2.2", OURS, "192.0.2.1")],
    [*MESSAGES[0], (BROADCAST_MAC, REQUEST, OTHER, "192.0.2.2", ZERO_MAC, "192.0.2.2")],
]
FRAMES = [
    [
        Frame(
            to, mac, ETHERTYPE_ARP, Arp(op, mac, parse_ip(sender), tha, parse_ip(target)).emit()
        ).emit()
        for to, op, mac, sender, tha, target in messages
    ]
    for messages in MESSAGES
]
# veth delivers a frame within send(2), so the replies are queued when it returns.
LINUX = """
import json, os, pathlib, socket, subprocess, sys
def sysctl(name, value):
    pathlib.Path("/proc/sys/net/ipv4", name).write_text(str(value))
def ip(commands):
    return subprocess.run(["ip", "-j", "-4", "-batch", "-"], input=commands, text=True,
                          check=True, stdout=subprocess.PIPE).stdout
os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
settings, cases = json.load(sys.stdin)
for name in ("all", "default"):
    sysctl(f"conf/{name}/rp_filter", 0)
ip('''link add lan0 address 02:00:00:00:00:01 type veth peer name far0
link add wan0 type veth peer name far1
link set far0 arp off up
link set far1 up
link set lan0 up
link set wan0 up
link set lo up
addr add 192.0.2.1/24 dev lan0
addr add 198.51.100.1/24 dev wan0
addr add 203.0.113.1/32 dev wan0 scope host
''')
sysctl("ip_forward", 1)
sysctl("neigh/lan0/proxy_delay", 0)
sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
sock.bind(("far0", 0x806))
sock.setblocking(False)
results = []
for setting in settings:
    for name, value in setting.items():
        sysctl(f"conf/lan0/{name}", value)
    for frames in cases:
        replies = []
        for frame in frames:
            sock.send(bytes.fromhex(frame))
        try:
            while True:
                replies.append(sock.recv(100)[14:42].hex())
        except BlockingIOError:
            pass
        shown = ip("neigh show dev lan0\\nneigh flush dev lan0 nud all\\n")
        table = json.loads(shown.splitlines()[0])
        results.append([replies, [[each["dst"], each["lladdr"]] for each in table]])
    for name in setting:
        sysctl(f"conf/lan0/{name}", 0)
print(json.dumps(results))
"""


def emulated(setting: dict[str, int], frames: list[bytes]) -> list[object]:
    ns = Segment(1).kernels[0].netns_add("host")
    ns.link_add("lan0", "veth", mac=OURS, peer="far0")
    ns.link_add("wan0", "dummy")
    for name in ("lo", "lan0", "far0", "wan0"):
        ns.link_set(name, up=True)
    ns.addr_add("lan0", parse_ip("192.0.2.1"), 24)
    ns.addr_add("wan0", parse_ip("198.51.100.1"), 24)
    ns.addr_add("wan0", parse_ip("203.0.113.1"), 32, scope="host")
    ns.sysctl["net.ipv4.ip_forward"] = 1
    ns.sysctl["net.ipv4.neigh.lan0.proxy_delay"] = 0
    for name, value in setting.items():
        ns.sysctl[f"net.ipv4.conf.lan0.{name}"] = value
    replies: list[str] = []
    device = ns.device("lan0")
    device.taps = (lambda frame, outbound: outbound and replies.append(frame[HEADER_LEN:].hex()),)
    for frame in frames:
        device.receive(Skb(*Frame.parse(frame)))
    table = [[format_ip(each.ip), format_mac(each.mac)] for each in ns.neighs()]
    return [replies, table]


def test_replies_and_neighbours_are_those_of_linux() -> None:
    require_iproute2()
    request = json.dumps([SETTINGS, [[frame.hex() for frame in frames] for frames in FRAMES]])
    command = ["unshare", "-n", sys.executable, "-c", LINUX]
    done = subprocess.run(command, input=request, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    real = iter(json.loads(done.stdout))
    differences = [
        (setting, messages, ours, theirs)
        for setting in SETTINGS
        for messages, frames in zip(MESSAGES, FRAMES, strict=True)
        if (ours := emulated(setting, frames)) != (theirs := next(real))
    ]
    assert differences == []
