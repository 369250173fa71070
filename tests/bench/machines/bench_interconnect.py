"""TCP between pods of two machines, against pods of one machine in the same cluster.

``python -m tests.bench.machines.bench_interconnect [--network NAME] [--seconds N] [--rounds N]``

The machines are network namespaces, so this needs root.  The sender's node starts before the
other machine joins.  Target: at least 0.3 times the rate on one machine.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import statistics
from typing import TYPE_CHECKING

from tests.bench.rows import Row, show
from tests.support.builders import pod
from tests.support.harness import wait_for
from tests.support.machines import Host, Hosts

if TYPE_CHECKING:
    from collections.abc import Iterator

IMAGE = "nicolaka/netshoot"
GIGABITS = {"G": 1.0, "M": 1e-3, "K": 1e-6}


def gigabits_per_s(host: Host, server: str, seconds: int) -> float:
    argv = ["exec", "client", "--", "iperf3", "-c", server, "-t", str(seconds)]
    found = re.search(r"([\d.]+) ([GMK])bits/sec\s+receiver", host.kubectl(*argv).out)
    assert found, "iperf3 printed no result"
    return float(found[1]) * GIGABITS[found[2]]


def cpu_s(*hosts: Host) -> float:
    """The CPU time of the hosts' running processes."""
    outputs = (host.run(["sh", "-c", "cat /proc/[0-9]*/stat"], check=False).out for host in hosts)
    fields = (line.rpartition(")")[2].split() for out in outputs for line in out.splitlines())
    return sum(int(each[11]) + int(each[12]) for each in fields) / os.sysconf("SC_CLK_TCK")


def measure(a: Host, b: Host, server: str, seconds: int) -> tuple[float, float]:
    """Return the gigabits per second, and per second of CPU time, which other load affects less."""
    before = cpu_s(a, b)
    rate = gigabits_per_s(a, server, seconds)
    return rate, rate * seconds / (cpu_s(a, b) - before)


def rows(network: str, seconds: int, rounds: int) -> Iterator[Row]:
    with Hosts() as hosts:
        a, b = hosts.add("a"), hosts.add("b")
        a.podwire("up", "--detach", "--nodes", "2", "--network", network, "--listen", a.ip)
        b.env["PODWIRE_TOKEN"] = a.podwire("machines", "token").out.strip()
        b.podwire("machines", "join", a.ip, "--nodes", "1", "--detach")
        items = [
            pod("client", "node-0", image=IMAGE, command=["sleep", "86400"]),
            pod("near", "node-1", image=IMAGE, command=["iperf3", "-s"]),
            pod("far", "node-2", image=IMAGE, command=["iperf3", "-s"]),
        ]
        manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
        a.kubectl("create", "-f", "-", stdin=manifest)
        a.kubectl("wait", "--for=condition=Ready", "pods", "--all", "--timeout=60s")
        servers = [a.get("pod", name)["status"]["podIP"] for name in ("near", "far")]
        pings = " && ".join(f"ping -c1 -W1 {ip}" for ip in servers)
        wait_for("routes", lambda: a.node("node-0", "sh", "-c", pings, check=False).code == 0)
        # Alternating, so that other load on the host affects both alike.
        results = [[measure(a, b, ip, seconds) for ip in servers] for _ in range(rounds)]
    titles = (f"TCP between pods of two machines ({network})", "… for each second of CPU time")
    for at, (title, unit) in enumerate(zip(titles, ("Gbit/s", "Gbit"), strict=True)):
        near, far = (statistics.median(each[side][at] for each in results) for side in (0, 1))
        yield Row(title, far, unit, {"one machine": near})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--network", default="flannel")
    parser.add_argument("--seconds", type=int, default=3)
    parser.add_argument("--rounds", type=int, default=3)
    args = parser.parse_args()
    show(rows(args.network, args.seconds, args.rounds))


if __name__ == "__main__":
    main()
