"""An incrementally changed table equals a rebuilt one: accepted rules, text and verdicts."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.emulator.net.stack.hooks import Hook
from podwire.emulator.net.stack.netfilter.checks import all_bounds
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables, run_iptables_save
from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
from podwire.emulator.net.stack.packet import Packet
from tests.property.net.test_netfilter_properties import View, build
from tests.support.effort import examples

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netfilter.rules import Table

USER = ["A", "B", "C", "D"]
BUILTIN = ["PREROUTING", "OUTPUT", "POSTROUTING"]
HOSTS = 40
# One long chain, whose rules are found by their destination.
START = "*nat\n:A - [0:0]\n:B - [0:0]\n-A PREROUTING -j A\n{}COMMIT\n".format(
    "".join(f"-A A -d 10.0.0.{host}/32 -j B\n" for host in range(1, HOSTS + 1))
)

chains = st.sampled_from(USER)
places = st.sampled_from([*USER, *BUILTIN, "A", "A"])
numbers = st.integers(1, HOSTS + 2).map(str)
hosts = st.integers(1, HOSTS).map(lambda host: ["-d", f"10.0.0.{host}"])
jumps = st.sampled_from([*USER, "RETURN", "ACCEPT"]).map(lambda name: ["-j", name])
translations = st.sampled_from(
    [["-j", "MASQUERADE"], ["-p", "tcp", "-j", "DNAT", "--to-destination", "10.9.9.9:80"]]
)
rules = st.tuples(st.one_of(st.just([]), hosts), st.one_of(jumps, jumps, translations)).map(
    lambda parts: [*parts[0], *parts[1]]
)
commands = st.one_of(
    st.builds(lambda chain: ["-N", chain], chains),
    st.builds(lambda chain: ["-X", chain], chains),
    st.just(["-X"]),
    st.builds(lambda chain: ["-F", chain], chains),
    st.builds(lambda old, new: ["-E", old, new], chains, chains),
    st.builds(lambda chain, rule: ["-A", chain, *rule], places, rules),
    st.builds(lambda chain, number, rule: ["-I", chain, number, *rule], places, numbers, rules),
    st.builds(lambda chain, number, rule: ["-R", chain, number, *rule], places, numbers, rules),
    st.builds(lambda chain, number: ["-D", chain, number], places, numbers),
)


class Steps:
    """A trace that records its steps."""

    def __init__(self) -> None:
        self.seen: list[str] = []

    def step(self, netns: str, stage: str, detail: str, packet: Packet, _: object = None) -> None:
        self.seen.append(detail)


def tables(text: str) -> Netfilter:
    netfilter = Netfilter(View(), clock=lambda: 1.0, rng=random.Random(3))
    netfilter.restore(text, counters=True)
    return netfilter


def way(netfilter: Netfilter, host: int) -> list[str]:
    """Every rule that a packet to this host meets."""
    packet = Packet(
        build(0x0A000063, 0x0A000000 + host, 6, b"\0\1\0\2" + bytes(8) + b"\x50\2" + bytes(6))
    )
    packet.trace = steps = Steps()
    netfilter.hook(Hook.PREROUTING, packet, "eth0", "")
    return steps.seen


def check_bounds(table: Table) -> None:
    """What a table remembers of its chains agrees with its rules."""
    every = [rule.spec for chain in table.chains.values() for rule in chain.rules]
    assert table.size == len(every)
    named = [spec.next_chain for spec in every if spec.next_chain]
    assert table.references == {name: named.count(name) for name in named}
    exact = all_bounds(table.builtins, {name: c.rules for name, c in table.chains.items()})
    for name, (height, bases) in exact.items():
        assert table.chains[name].height >= height
        assert table.chains[name].bases >= bases


@settings(max_examples=examples(150))
@given(st.lists(commands, max_size=8), st.integers(1, HOSTS))
@pytest.mark.slow
def test_changes_one_by_one(history: list[list[str]], host: int) -> None:
    netfilter = tables(START)
    for command in history:
        anew = tables(run_iptables_save(netfilter, ["-c"]).stdout)
        done = run_iptables(netfilter, ["-t", "nat", *command])
        assert done == run_iptables(anew, ["-t", "nat", *command])
        assert run_iptables_save(netfilter, ["-c"]).stdout == run_iptables_save(anew, ["-c"]).stdout
        check_bounds(netfilter.tables["nat"])
        assert way(netfilter, host) == way(anew, host)
