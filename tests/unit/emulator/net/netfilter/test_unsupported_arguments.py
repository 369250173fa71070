"""conntrack, iptables, ipset and nft reject the arguments that they cannot honor."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables
from podwire.emulator.net.stack.netfilter.nftables.command import run_nft
from podwire.emulator.net.stack.netfilter.sets.command import run_ipset
from tests.support.net.conntrack import run_conntrack
from tests.support.net.joined_kernels import Segment

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
    from podwire.emulator.net.stack.netfilter.result import CommandResult


def run(netfilter: Netfilter, line: str) -> CommandResult:
    program, *words = line.split()
    if program == "ipset":
        return run_ipset(netfilter.sets, words)
    programs = {"conntrack": run_conntrack, "iptables": run_iptables, "nft": run_nft}
    return programs[program](netfilter, words)


def prepared() -> Netfilter:
    netfilter = Segment(1).kernels[0].root.netfilter
    for line in ("ipset create a hash:ip", "ipset create b hash:ip", "ipset add a 1.1.1.1"):
        assert run(netfilter, line).exit_code == 0
    return netfilter


@pytest.mark.parametrize(
    "line",
    [
        *("conntrack -L -p tcp -o extended -f ipv4", "conntrack -C", "conntrack -F"),
        *("iptables -w -A INPUT -p tcp --syn -j ACCEPT", "iptables -nL INPUT"),
        *("ipset del a 1.1.1.1", "ipset test a 1.1.1.1", "ipset swap a b", "ipset rename a c"),
        *("ipset version", "ipset create c hash:ip bucketsize 12", "nft flush ruleset"),
    ],
)
def test_an_unknown_argument_is_rejected_in_each_position(line: str) -> None:
    words = line.split()
    assert run(prepared(), line).exit_code == 0
    for at in range(1, len(words) + 1):
        for word in ("bogus", "--bogus"):
            changed = " ".join([*words[:at], word, *words[at:]])
            assert run(prepared(), changed).exit_code != 0, changed


@pytest.mark.parametrize(
    "line",
    [
        *("conntrack -F -p udp", "conntrack -C -s 1.1.1.1", "conntrack -L -o xml"),
        *("conntrack -L -e NEW", "conntrack -L --state CLOSE", "iptables -L --numeric=no"),
        *("iptables -F -c 1 1", "ipset create c hash:ip range 1-2", "nft -j list ruleset"),
    ],
)
def test_options_without_an_effect_are_rejected(line: str) -> None:
    assert run(prepared(), line).exit_code != 0


def test_iptables_zeroes_the_counters_that_it_lists() -> None:
    netfilter = prepared()
    run(netfilter, "iptables -A INPUT -c 77 88 -j ACCEPT")
    assert " 77 " in run(netfilter, "iptables -nvL INPUT -Z").stdout
    assert " 77 " not in run(netfilter, "iptables -nvL INPUT").stdout


def test_iptables_prints_the_rule_with_verbose() -> None:
    line = "iptables -v -A INPUT -p tcp ! -s 10.0.0.0/8 -i eth0 --dport 80 -j DROP"
    assert run(prepared(), line).stdout == (
        "DROP  tcp opt -- in eth0 out * !10.0.0.0/8  -> 0.0.0.0/0   tcp dpt:80\n"
    )
