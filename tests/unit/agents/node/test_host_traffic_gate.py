"""A node's configuration applies to the control traffic that stays on the host's sockets."""

from __future__ import annotations

import asyncio
import random

import pytest

from podwire.agents.node.host_traffic_gate import HostTrafficGate
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.aio.shortcut import Shortcut
from podwire.emulator.net.stack.baseline import baseline_of
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.netfilter.iptables.restore import restore
from podwire.emulator.net.stack.packet import TCP, UDP

OWN, PEER = parse_ip("10.0.0.1"), parse_ip("10.0.0.2")


def node() -> tuple[Kernel, HostTrafficGate]:
    kernel = Kernel("node", clock=lambda: 0.0, rng=random.Random(0))
    root = kernel.root
    root.link_add("eth0", "dummy")
    root.addr_add("eth0", OWN, 24)
    root.link_set("eth0", up=True)
    root.baseline = baseline_of(root)
    gate = HostTrafficGate(Shortcut(root, 1500, lambda ip: False, lambda ip: None))
    kernel.expose(root)
    return kernel, gate


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ("INPUT -p tcp --dport 22", (True, True, True)),
        ("INPUT -p tcp --dport 10250", (False, True, True)),
        ("OUTPUT -p tcp --sport 10250", (False, True, True)),
        ("INPUT -p udp --dport 3784", (True, False, True)),
        ("OUTPUT -p udp --dport 3784", (True, True, False)),
    ],
)
def test_a_rule_blocks_only_what_it_matches(rule: str, expected: tuple[bool, ...]) -> None:
    kernel, gate = node()
    restore(kernel.root.netfilter, f"*filter\n-A {rule} -j DROP\nCOMMIT\n")
    assert expected == (
        gate.passes(TCP, PEER, OWN, 10250, True),
        gate.passes(UDP, PEER, OWN, 3784, True),
        gate.passes(UDP, OWN, PEER, 3784, False),
    )


async def test_a_connection_waits_while_the_link_is_down() -> None:
    kernel, gate = node()
    kernel.root.link_set("eth0", up=False)
    waiting = asyncio.create_task(gate.until_accepted(PEER, OWN, 10250))
    await asyncio.sleep(0)
    assert not waiting.done()
    kernel.root.link_set("eth0", up=True)
    async with asyncio.timeout(60):
        await waiting
