"""Lazy chains behave exactly like chains whose rules were parsed eagerly."""

from __future__ import annotations

import random

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.stack.hooks import Hook
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables
from podwire.emulator.net.stack.netfilter.lazy import ChainSource, EndpointChains
from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
from podwire.emulator.net.stack.netfilter.rules import RuleSpec
from podwire.emulator.net.stack.packet import Packet
from podwire.emulator.net.wire import ipv4
from podwire.emulator.net.wire.tcp import SYN, Tcp
from tests.support.net.kubeproxy_node import View

COMMON = "*nat\n:MASQ - [0:0]\n-A MASQ -j MARK --set-xmark 0x4000/0x4000\nCOMMIT\n"
CLIENT, SERVICE = 0x0A000007, 0x0A000008


def rules(number: int) -> list[str]:
    address = f"10.1.0.{number}"
    return [
        f"-s {address}/32 -j MASQ",
        f"-p tcp -m tcp -j DNAT --to-destination {address}:80",
    ]


class Chains:
    """Late chains, and which of them were read."""

    def __init__(self) -> None:
        self.netfilter = Netfilter(View(), clock=lambda: 0.0, rng=random.Random(5))
        self.netfilter.restore(COMMON)
        self.read: list[int] = []

    def write(self, number: int) -> list[str]:
        self.read.append(number)
        return rules(number)

    def make(self, *numbers: int) -> None:
        made = {f"E{n}": ChainSource("tcp", lambda n=n: self.write(n)) for n in numbers}
        self.netfilter.make_chains("nat", made)

    def lead_to(self, *numbers: int) -> None:
        """Make a chain that brings these, and jumps to them."""

        def write() -> tuple[dict[str, ChainSource], list[str], list[RuleSpec]]:
            made = {f"E{n}": ChainSource("tcp", lambda n=n: self.write(n)) for n in numbers}
            return made, ["-s 10.9.9.9/32 -j MASQ"], [RuleSpec(jump=name) for name in made]

        like = ChainSource("tcp", lambda: rules(0))
        branches = EndpointChains(["MASQ"], len(numbers), "E", like, write)
        self.netfilter.make_service_chain("nat", "TOP", branches)


def restored(*numbers: int) -> Netfilter:
    """The same chains from a rule file."""
    netfilter = Netfilter(View(), clock=lambda: 0.0, rng=random.Random(5))
    netfilter.restore(COMMON)
    lines = [f":E{n} - [0:0]\n" + "".join(f"-A E{n} {rule}\n" for rule in rules(n))
             for n in numbers]  # fmt: skip
    netfilter.restore("*nat\n" + "".join(lines) + "COMMIT\n")
    return netfilter


@pytest.mark.slow
def test_only_the_first_chain_of_a_kind_is_parsed_eagerly() -> None:
    chains = Chains()
    chains.make(*range(1, 101))
    assert chains.read == [1]
    nat, same = chains.netfilter.tables["nat"], restored(*range(1, 101)).tables["nat"]
    assert (nat.size, nat.references) == (same.size, same.references)
    assert chains.netfilter.snapshot() == restored(*range(1, 101)).snapshot()
    assert len(chains.read) == 100


def test_a_packet_parses_the_lazy_chain_that_it_reaches() -> None:
    chains = Chains()
    chains.make(1, 2, 3)
    chains.netfilter.restore("*nat\n-A PREROUTING -d 10.0.0.8/32 -j E2\nCOMMIT\n")
    assert chains.read == [1]
    segment = Tcp(1024, 443, 1, 0, SYN, 64240).emit(CLIENT, SERVICE)
    packet = Packet(ipv4.build(CLIENT, SERVICE, 6, segment), in_dev="eth0")
    assert chains.netfilter.hook(Hook.PREROUTING, packet, "eth0", "") is None
    assert (packet.dst, packet.dport) == (0x0A010002, 80)
    assert chains.read == [1, 2]


def test_lazy_chains_are_replaced_and_deleted_without_parsing() -> None:
    chains = Chains()
    chains.make(1, 2, 3)
    chains.make(2)
    chains.netfilter.restore("*nat\n-A PREROUTING -j E3\n:E2 - [0:0]\n-X E2\nCOMMIT\n")
    assert chains.read == [1]
    with pytest.raises(UsageError, match="busy"):
        chains.netfilter.restore("*nat\n:E3 - [0:0]\n-X E3\nCOMMIT\n")
    with pytest.raises(UsageError, match="busy"):
        chains.netfilter.restore("*nat\n:MASQ - [0:0]\n-X MASQ\nCOMMIT\n")
    same = restored(1, 3)
    same.restore("*nat\n-A PREROUTING -j E3\nCOMMIT\n")
    assert chains.netfilter.tables["nat"].size == same.tables["nat"].size
    assert chains.netfilter.snapshot() == same.snapshot()


def test_target_placement_is_checked_for_lazy_chains() -> None:
    """DNAT is rejected below POSTROUTING, whether or not the chain was parsed."""
    chains = Chains()
    chains.make(1, 2)
    for name in ("E1", "E2"):
        with pytest.raises(UsageError, match="Invalid argument"):
            chains.netfilter.restore(f"*nat\n-A POSTROUTING -j {name}\nCOMMIT\n")
    chains.netfilter.restore("*nat\n-A PREROUTING -j E2\nCOMMIT\n")


def led_to(*numbers: int) -> Netfilter:
    netfilter = restored(*numbers)
    jumps = "".join(f"-A TOP -j E{n}\n" for n in numbers)
    netfilter.restore(f"*nat\n:TOP - [0:0]\n-A TOP -s 10.9.9.9/32 -j MASQ\n{jumps}COMMIT\n")
    return netfilter


@pytest.mark.parametrize(
    "command",
    ["-L E2", "-S TOP", "-F TOP", "-N E2", "-X E2", "-A OUTPUT -j E2", "-D TOP 2", "-E TOP NEW",
     "-F", "-A POSTROUTING -j TOP", "-N OTHER", "-X TOP", "-Z", "-I TOP -j E3", "-A INPUT -j E9"],
)  # fmt: skip
def test_any_command_sees_the_chains_that_a_lazy_chain_materializes(command: str) -> None:
    chains = Chains()
    chains.lead_to(1, 2)
    chains.lead_to(1, 2, 3)
    assert chains.read == []
    same = led_to(1, 2, 3)
    for text in ("-A PREROUTING -j TOP", command):
        words = ["-t", "nat", *text.split()]
        assert run_iptables(chains.netfilter, words) == run_iptables(same, words)
    late, made = chains.netfilter.tables["nat"], same.tables["nat"]
    assert late.size == made.size
    assert chains.netfilter.snapshot() == same.snapshot()
    assert late.references == made.references


def test_deleting_a_lazy_chain_removes_the_chains_it_would_materialize() -> None:
    chains = Chains()
    chains.lead_to(1, 2)
    for _ in chains.netfilter.restore_in_steps("*nat\n:TOP - [0:0]\n-X TOP\nCOMMIT\n"):
        pass
    assert chains.netfilter.snapshot() == restored().snapshot()
    assert chains.read == []
