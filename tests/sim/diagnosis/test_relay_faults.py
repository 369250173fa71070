"""``trace`` names the fault that a detour avoids, and its remedy opens a relay's firewall."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

import pytest

import podwire
from tests.support.cluster.detours import start_ends
from tests.support.cluster.diagnosis import sh

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow


def gossip(nodes: int, topology: str, family: str = "ipv4") -> Cluster:
    return podwire.Cluster(
        nodes=nodes,
        network="gossip",
        topology=topology,
        ip_family=family,
        dns=False,
        time="virtual",
    )


async def note_on_detour(cluster: Cluster, address: str, *ping_options: str) -> str:
    """Send traffic until the trace has a note on an avoided path, and return that."""
    for _ in range(20):
        await cluster.exec("client", "ping", "-i0.1", "-c20", "-W1", *ping_options, address)
        for line in (await cluster.trace("client", "web:80")).text.splitlines():
            if " is avoided: " in line:
                return line.removeprefix("Note:").strip()
    return ""


@pytest.mark.parametrize(
    ("nodes", "topology", "far", "link", "impairment", "relays", "reason"),
    [
        (6, "ring", 2, (0, 1), {"mtu": 1400}, "node-1", "drops full-sized packets"),
        (7, "ring", 3, (1, 2), {"loss": 100}, "node-1 and node-2", "does not pass the nodes'"),
        (5, "ring", 2, (1, 2), {"loss": 30}, "node-1", "loses many packets"),
        (4, "grid", 3, (1, 3), {"mtu": 1400}, "node-1", "drops full-sized packets"),
    ],
)
def test_a_trace_names_the_avoided_link(nodes, topology, far, link, impairment, relays, reason):
    async def main() -> None:
        async with gossip(nodes, topology) as cluster:
            address = await start_ends(cluster, f"node-{far}")
            assert "avoided" not in (await cluster.trace("client", "web:80")).text
            one, other = (f"node-{number}" for number in link)
            async with cluster.impair(one, other, **impairment):
                note = await note_on_detour(cluster, address, "-s1440")
            fault = f"the link between {one} and {other} {reason}"
            assert note.startswith(f"the path through {relays} is avoided: {fault}")

    podwire.run(main, time="virtual", seed=1)


@pytest.mark.parametrize(
    ("script", "fault"),
    [
        ("iptables -P FORWARD DROP", "node-1 does not forward packets"),
        ("iptables -I INPUT -p 4 -j DROP", "node-0 and node-1 passes probes but no tunnel packets"),
    ],
)
def test_a_trace_names_the_fault_of_an_avoided_relay(script, fault):
    async def main() -> None:
        async with gossip(5, "ring") as cluster:
            address = await start_ends(cluster, "node-2")
            await sh(cluster, "node-1", script)
            assert fault in await note_on_detour(cluster, address)

    podwire.run(main, time="virtual", seed=1)


def test_a_trace_names_a_relay_that_has_crashed():
    async def main() -> None:
        async with gossip(5, "ring") as cluster:
            address = await start_ends(cluster, "node-2")
            async with cluster.crash("node-1"):
                assert "node-1 does not respond" in await note_on_detour(cluster, address)

    podwire.run(main, time="virtual", seed=1)


async def paste(cluster: Cluster, remedy: str) -> None:
    for command in remedy.removeprefix("Accept this traffic: ").split(" && "):
        program, subcommand, node, separator, *arguments = shlex.split(command)
        assert (program, subcommand, separator) == ("podwire", "exec", "--")
        await sh(cluster, node, shlex.join(arguments))


@pytest.mark.parametrize(("family", "tool"), [("ipv4", "iptables"), ("ipv6", "ip6tables")])
def test_one_remedy_lets_a_connection_pass_a_relay_that_denies_by_default(family, tool):
    async def main() -> None:
        async with gossip(3, "line", family) as cluster:
            address = await start_ends(cluster, "node-2")
            url = f"http://[{address}]/" if family == "ipv6" else f"http://{address}/"
            await sh(cluster, "node-1", f"{tool} -P FORWARD DROP")

            await paste(cluster, (await cluster.trace("client", "web:80")).remedy)
            await sh(cluster, "client", f"curl -gsf -m 4 {url}")
            await paste(cluster, (await cluster.trace("node-0", "node-2")).remedy)
            assert (await cluster.trace("node-0", "node-2")).delivered

    podwire.run(main, time="virtual", seed=1)


def test_a_remedy_lets_untracked_replies_pass():
    async def main() -> None:
        async with gossip(3, "line") as cluster:
            address = await start_ends(cluster, "node-2")
            await sh(cluster, "node-1", "iptables -A FORWARD -p tcp --dport 80 -j ACCEPT")
            await sh(cluster, "node-1", "iptables -P FORWARD DROP")
            await paste(cluster, (await cluster.trace("client", "web:80")).remedy)
            await sh(cluster, "client", f"curl -sf -m 4 http://{address}/")

    podwire.run(main, time="virtual", seed=1)
