"""Two racks with Calico's design, built from Linux network namespaces and real BIRD 2.

Run it in new network, mount and PID namespaces.  Each line of input is a
command, and each line of output the JSON of its result.
"""

from __future__ import annotations

import contextlib
import json
import socket
import struct
import subprocess
import sys
import time
from pathlib import Path

# Each end is a machine, its interface and its address.
LINKS = (
    (("tor-0", "eth0", "172.20.0.1/24"), ("node-0", "eth0", "172.20.0.11/24")),
    (("tor-1", "eth0", "172.20.1.1/24"), ("node-1", "eth0", "172.20.1.11/24")),
    (("tor-0", "eth1", "172.23.0.1/31"), ("spine-0", "eth0", "172.23.0.0/31")),
    (("tor-1", "eth1", "172.23.0.3/31"), ("spine-0", "eth1", "172.23.0.2/31")),
    (("tor-0", "eth2", "172.23.1.1/31"), ("spine-1", "eth0", "172.23.1.0/31")),
    (("tor-1", "eth2", "172.23.1.3/31"), ("spine-1", "eth1", "172.23.1.2/31")),
)
AS = {
    "tor-0": 65000,
    "tor-1": 65001,
    "spine-0": 64600,
    "spine-1": 64600,
    "node-0": 65000,
    "node-1": 65001,
}
OWNERS = {address.partition("/")[0]: name for link in LINKS for name, _, address in link}
# Each node announces the range of LoadBalancers, but does not install it.
SERVICES = "198.51.100.0/24"
IP_RECVERR = 11
PROBES = 30


def run(command: str) -> str:
    return subprocess.run(command.split(), check=True, capture_output=True, text=True).stdout


def bird_config(name: str, block: str) -> str:
    """``block`` is the range of a node's pods."""
    ends = [pair for link in LINKS for pair in (link, link[::-1]) if pair[0][0] == name]
    installed = "source != RTS_DEVICE" + (f" && net != {SERVICES}" if block else "")
    text = f"""router id {ends[0][0][2].partition("/")[0]};
protocol device {{}}
protocol direct {{ ipv4; }}
protocol kernel {{ metric 0; merge paths on; ipv4 {{ export where {installed}; }}; }}
"""
    if block:
        text += f"protocol static {{ ipv4; route {block} blackhole; "
        text += f"route {SERVICES} blackhole; }}\n"
    for _, (other, _, address) in ends:
        reflects = "rr client;" if other.startswith("node") else ""
        export = "where source = RTS_STATIC" if block else "all"
        text += f"""protocol bgp {{
  local as {AS[name]}; neighbor {address.partition("/")[0]} as {AS[other]}; direct; {reflects}
  hold time 9; connect delay time 1; error wait time 1,2;
  ipv4 {{ import all; export {export}; next hop self ebgp; }};
}}
"""
    return text


def build(bird: str, blocks: dict[str, str], pod: str) -> None:
    """``pod`` is the address of a pod on node-1."""
    run("mount -t tmpfs tmpfs /run")
    for name in (*AS, "pod"):
        run(f"ip netns add {name}")
        settings = "ip_forward=1 fib_multipath_hash_policy=1 icmp_ratelimit=0 conf/all/rp_filter=0"
        for setting in f"{settings} conf/default/rp_filter=0".split():
            key, value = setting.split("=")
            write = f"echo {value} > /proc/sys/net/ipv4/{key}"
            subprocess.run(["ip", "netns", "exec", name, "sh", "-c", write], check=True)
    for (one, one_nic, one_ip), (other, other_nic, other_ip) in LINKS:
        run(f"ip -n {one} link add {one_nic} type veth peer name {other_nic} netns {other}")
        for name, nic, address in ((one, one_nic, one_ip), (other, other_nic, other_ip)):
            run(f"ip -n {name} addr add {address} dev {nic}")
            run(f"ip -n {name} link set {nic} up")
    for command in (
        "node-1 link add cali0 type veth peer name eth0 netns pod",
        "node-1 link set cali0 up",
        f"node-1 route add {pod} dev cali0",
        f"pod addr add {pod}/32 dev eth0",
        "pod link set eth0 up",
        "pod route add default via 172.20.1.11 dev eth0 onlink",
        "node-0 route add default via 172.20.0.1",
        "node-1 route add default via 172.20.1.1",
    ):
        run(f"ip -n {command}")
    for name in AS:
        Path(f"/run/{name}.conf").write_text(bird_config(name, blocks.get(name, "")))
        run(f"ip netns exec {name} {bird} -c /run/{name}.conf -s /run/{name}.ctl")


def cut() -> None:
    """Silence the link between tor-0 and spine-0; it keeps its carrier."""
    for (name, nic, _), (_, _, address) in (LINKS[2], LINKS[2][::-1]):
        neighbor = address.partition("/")[0]
        run(f"ip -n {name} neigh replace {neighbor} lladdr 02:00:00:00:00:99 dev {nic}")


def traceroute(target: str) -> list[list[str]]:
    """Return the addresses that answer at each distance, for many flows."""
    hops: list[list[str]] = []
    while len(hops) < 8 and [target] not in hops:
        hops.append(sorted({probe(target, len(hops) + 1, 33434 + n) for n in range(PROBES)}))
    return hops


def probe(target: str, ttl: int, port: int) -> str:
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, ttl)
        sock.setsockopt(socket.IPPROTO_IP, IP_RECVERR, 1)
        sock.settimeout(10)
        sock.sendto(b"?", (target, port))
        with contextlib.suppress(OSError):
            sock.recv(1)
        _, ancillary, _, _ = sock.recvmsg(1, 512, socket.MSG_ERRQUEUE)
        # struct sock_extended_err, then the sender's sockaddr_in.
        return socket.inet_ntoa(struct.unpack_from("20x4s", ancillary[0][2])[0])


def tables_when_equal(wanted: dict[str, list[str]], within_s: float) -> dict[str, list[str]]:
    """Return BIRD's routes when they are the ``wanted`` ones, or after that much real time."""
    deadline = time.monotonic() + within_s
    while True:
        texts = {name: run(f"ip -n {name} route show proto bird") for name in AS}
        found = {name: [*map(str.rstrip, text.splitlines())] for name, text in texts.items()}
        if found == wanted or time.monotonic() > deadline:
            return found
        time.sleep(0.2)


def serve() -> None:
    for line in sys.stdin:
        command, *arguments = json.loads(line)
        result: object = None
        if command == "build":
            build(*arguments)
        elif command == "cut":
            cut()
        elif command == "tables":
            result = tables_when_equal(*arguments)
        else:
            here = f"{sys.executable} -I {__file__}"
            result = json.loads(run(f"ip netns exec node-0 {here} {arguments[0]}"))
        print(json.dumps(result), flush=True)


if __name__ == "__main__":
    if sys.argv[1:]:
        print(json.dumps(traceroute(sys.argv[1])))
    else:
        serve()
