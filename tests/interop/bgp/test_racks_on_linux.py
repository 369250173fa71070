"""Compares a network of racks with the same network built from Linux and real BIRD 2."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
import subprocess
import sys
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.bgp import linux_racks
from tests.support.bgp.bgp_peers import NO_BIRD2, bird2
from tests.support.builders import SLEEP, pod
from tests.support.cluster.daemon_faults import sh

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire import Cluster

UNSHARE = ["unshare", "-nmpf", "--kill-child"]
Tables = dict[str, list[str]]
Hops = list[set[str]]


@pytest.fixture
def linux() -> Iterator[Callable[..., Any]]:
    """Sends commands to ``linux_racks``."""
    if (bird := bird2()) is None:
        pytest.skip(NO_BIRD2)
    if os.geteuid() != 0 or not (shutil.which("ip") and shutil.which("unshare")):
        pytest.skip("needs root, ip and unshare to create network namespaces")
    if subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode:
        pytest.skip("network namespaces do not work here")
    argv, pipe = [*UNSHARE, sys.executable, "-I", linux_racks.__file__], subprocess.PIPE
    with subprocess.Popen(argv, stdin=pipe, stdout=pipe, text=True, env=bird.env) as process:

        def ask(command: str, *arguments: object) -> Any:
            assert process.stdin is not None
            assert process.stdout is not None
            program = [bird.path] if command == "build" else []
            print(json.dumps([command, *program, *arguments]), file=process.stdin, flush=True)
            return json.loads(process.stdout.readline())

        yield ask


def lines(text: str) -> list[str]:
    return [line.rstrip() for line in text.splitlines()]


def machines(hops: list[list[str]]) -> Hops:
    """A router with several return paths replies from an address that its hash chooses."""
    return [{linux_racks.OWNERS.get(address, address) for address in hop} for hop in hops]


async def observe(cluster: Cluster, target: str) -> tuple[Tables, Hops]:
    show = "ip route show proto bird"
    tables = {name: lines(await sh(cluster, show, name)) for name in linux_racks.AS}
    hops: dict[str, list[str]] = {}
    for _ in range(3):
        await asyncio.sleep(6)  # routers send at most six ICMP errors in a burst
        for line in lines(await sh(cluster, f"traceroute -n -N1 -q5 {target}", "node-0"))[1:]:
            hops.setdefault(line.split()[0], []).extend(re.findall(r"\*|(?:\d+\.){3}\d+", line))
    return tables, machines([*hops.values()])


async def simulate(cluster: Cluster) -> tuple[str, list[tuple[Tables, Hops]]]:
    """Return the address of a pod on node-1, and the state before and after the failure."""
    for node in ("node-0", "node-1"):
        await cluster.apply(pod(f"on-{node}", node, image="busybox", command=SLEEP))
        await cluster.wait(f"pod/on-{node}")
    target = (await cluster.get("pod/on-node-1"))["status"]["podIP"]
    await asyncio.sleep(3)
    before = await observe(cluster, target)
    assert "ttl=60" in await sh(cluster, f"ping -c1 {target}", "node-0")
    async with cluster.cut("tor-0", "spine-0"):
        await asyncio.sleep(9.5)
        return target, [before, await observe(cluster, target)]


@pytest.mark.podwire(network="calico", racks=2, nodes=2, time="virtual", dns=False, seed=1)
async def test_tables_and_traceroutes_match_before_and_after_an_uplink_fails(
    linux: Callable[..., Any], podwire_cluster: Cluster
) -> None:
    target, (before, after) = await simulate(podwire_cluster)
    assert before[1] == [{"tor-0"}, {"spine-0", "spine-1"}, {"tor-1"}, {"node-1"}, {target}]
    assert after[1][1] == {"spine-1"}

    def compare(tables: Tables, hops: Hops) -> None:
        # The other process waits, because this one's clock is virtual.
        assert linux("tables", tables, 60) == tables
        assert machines(linux("traceroute", target)) == hops

    blocks = {
        node: next(line.split()[1] for line in before[0][node] if line.startswith("blackhole"))
        for node in ("node-0", "node-1")
    }
    linux("build", blocks, target)
    compare(*before)
    linux("cut")
    compare(*after)
