"""Gossip's two behaviors against real serf agents: dissemination, detection and idle traffic.

``python -m tests.bench.networks.bench_serf``

Each cluster has 16 processes on loopback, with the profile ``lan``.  The same RPC client times all
of them.  The three clusters run concurrently, because they mostly wait.

Times are medians over user events, and over members that are stopped with SIGSTOP.  Load on the
host lengthens dissemination.  Traffic is counted by serf's metrics and by an iptables rule on each
node, and excludes push/pull.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
import os
import random
import re
import signal
import statistics
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import podwire
from podwire.cluster.client.status import fetch_status
from tests.support.bgp.bgp_peers import find
from tests.support.loopback import OWN_PREFIX
from tests.support.networks.serf_watcher import SerfWatcher, serf_agents, watching

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence

MEMBERS: Final = 16
EVENTS: Final = 60
# A member that gossip has missed for this long gets the event only from a push/pull.
EVENT_LIMIT_S: Final = 3.0
FAILURES: Final = 15
FAILURE_LIMIT_S: Final = 60.0
IDLE_S: Final = 30.0
# For retransmissions to end, and for the local health of a resumed member to recover.
SETTLE_S: Final = 5.0
IP_AND_UDP_HEADERS: Final = 28
_SENT_METRIC: Final = re.compile(rb"memberlist\.udp\.sent:(\d+)")
# A rule without a target only counts.
_START_COUNTING: Final = ("iptables", "-t", "raw", "-A", "OUTPUT", "-p", "udp", "--sport", "7946")
_READ_COUNTERS: Final = ("iptables", "-t", "raw", "-S", "OUTPUT", "-v")


class Sent(NamedTuple):
    """The datagrams that all members have sent so far, and the bytes of their payloads."""

    packets: int
    payload_bytes: int


class Agents(NamedTuple):
    """A running cluster: the addresses and process IDs of its members."""

    hosts: Sequence[str]
    pids: Sequence[int]
    sent: Callable[[], Awaitable[Sent]]


class _Statsd(asyncio.DatagramProtocol):
    """Sums up the metric that a real agent reports for each datagram."""

    def __init__(self) -> None:
        self._sizes: list[int] = []

    def datagram_received(self, data: bytes, addr: tuple[str | Any, int]) -> None:
        self._sizes += map(int, _SENT_METRIC.findall(data))

    async def sent(self) -> Sent:
        return Sent(len(self._sizes), sum(self._sizes))


@contextlib.contextmanager
def _json_file(content: object) -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="pw-bench-") as folder:
        path = Path(folder, "settings.json")
        path.write_text(json.dumps(content))
        yield path


@contextlib.asynccontextmanager
async def real_agents() -> AsyncIterator[Agents]:
    """Run Debian's serf."""
    hosts = [f"{OWN_PREFIX}.122.{number + 1}" for number in range(MEMBERS)]
    loop = asyncio.get_running_loop()
    transport, statsd = await loop.create_datagram_endpoint(_Statsd, (hosts[0], 0))
    host, port = transport.get_extra_info("sockname")
    with (
        contextlib.closing(transport),
        _json_file({"statsd_addr": f"{host}:{port}"}) as path,
        serf_agents(hosts, f"-config-file={path}") as agents,
    ):
        yield Agents(hosts, [agent.process.pid for agent in agents], statsd.sent)


@contextlib.asynccontextmanager
async def emulated_agents(behavior: str) -> AsyncIterator[Agents]:
    """Run a Podwire cluster of processes."""
    name = f"serf-{behavior}-{os.getpid()}"
    with _json_file({"network": {"type": "gossip", "behavior": behavior}}) as path:
        async with podwire.Cluster(path, name=name, nodes=MEMBERS, dns=False) as cluster:

            async def sent() -> Sent:
                packets = size = 0
                for node in cluster.nodes:
                    rules = await cluster.exec(node, *_READ_COUNTERS)
                    counters = re.findall(r"--sport 7946 -c (\d+) (\d+)", rules.stdout)[0]
                    packets += int(counters[0])
                    size += int(counters[1])
                return Sent(packets, size - packets * IP_AND_UDP_HEADERS)

            for node in cluster.nodes:
                await cluster.exec(node, *_START_COUNTING)
            by_name = {node["name"]: node for node in (await fetch_status(name))["nodes"]}
            nodes = [by_name[f"node-{number}"] for number in range(MEMBERS)]
            yield Agents([node["underlay"] for node in nodes], [n["pid"] for n in nodes], sent)


async def idle_traffic(agents: Agents) -> dict[str, float]:
    """Measure what one idle member sends over UDP."""
    before, began = await agents.sent(), time.monotonic()
    await asyncio.sleep(IDLE_S)
    after, member_seconds = await agents.sent(), MEMBERS * (time.monotonic() - began)
    payload_bytes = after.payload_bytes - before.payload_bytes
    return {
        "Idle datagrams per member and second": (after.packets - before.packets) / member_seconds,
        "Idle UDP payload per member (B/s)": payload_bytes / member_seconds,
    }


async def dissemination(watcher: SerfWatcher, rng: random.Random) -> dict[str, float]:
    """Measure how long user events take, each from a random member at a random time."""
    half, everyone = [], []
    for _ in range(EVENTS):
        await asyncio.sleep(rng.uniform(0.8, 1.0))
        sender = rng.randrange(MEMBERS)
        delays = await watcher.event_delays(sender, count=MEMBERS, limit_s=EVENT_LIMIT_S)
        delays += [math.inf] * (MEMBERS - len(delays))
        half.append(delays[MEMBERS // 2 - 1])
        everyone.append(delays[-1])
    return {
        "An event reaches half of the members (s)": statistics.median(half),
        "An event reaches all members (s)": statistics.median(everyone),
    }


async def detection(watcher: SerfWatcher, agents: Agents, rng: random.Random) -> dict[str, float]:
    """Stop one member after another, and measure when the others mark it as failed."""
    first, last = [], []
    for victim in range(FAILURES):
        await asyncio.sleep(SETTLE_S + rng.random())
        line, since = f"EventMemberFailed: node-{victim} ", time.monotonic()
        os.kill(agents.pids[victim], signal.SIGSTOP)
        try:
            delays = await watcher.delays(line, since, count=MEMBERS - 1, limit_s=FAILURE_LIMIT_S)
        finally:
            os.kill(agents.pids[victim], signal.SIGCONT)
        delays += [math.inf] * (MEMBERS - 1 - len(delays))
        first.append(delays[0])
        last.append(delays[-1])
        await watcher.until_all_alive()
    return {
        "The first member detects a failure (s)": statistics.median(first),
        "All members detect it (s)": statistics.median(last),
    }


async def measure(cluster: contextlib.AbstractAsyncContextManager[Agents]) -> dict[str, float]:
    """Return all results of one cluster by their titles."""
    rng = random.Random(0)
    async with cluster as agents, watching(agents.hosts) as watcher:
        await asyncio.sleep(SETTLE_S)
        idle = await idle_traffic(agents)
        return await dissemination(watcher, rng) | await detection(watcher, agents, rng) | idle


async def compare() -> None:
    """Print a Markdown table, with each behavior's ratio to serf."""
    async with asyncio.TaskGroup() as group:
        clusters = (real_agents(), emulated_agents("memberlist"), emulated_agents("podwire"))
        tasks = [group.create_task(measure(cluster)) for cluster in clusters]
    real, *emulated = (task.result() for task in tasks)
    print(f"| {MEMBERS} members | serf | `behavior: memberlist` | `behavior: podwire` |")
    print("|---|---|---|---|")
    for title, theirs in real.items():
        cells = [f"{ours[title]:.3g} ({ours[title] / theirs:.2f} x)" for ours in emulated]
        print(f"| {title} | {theirs:.3g} | {' | '.join(cells)} |")
    print(f"\nload {os.getloadavg()[1]:.1f}")


def main() -> None:
    """Run the comparison, if serf is installed."""
    if find("serf", "usr/bin/serf") is None:
        print("skipped: serf is not installed")
        return
    asyncio.run(compare())


if __name__ == "__main__":
    main()
