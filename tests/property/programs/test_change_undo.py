"""Undoing the journal's entries, newest first, restores a kernel after any commands."""

from __future__ import annotations

import asyncio

from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.emulator.userland.shell.changes.journal import journal_of
from podwire.emulator.userland.shell.changes.sequences import edit_between, reversal
from tests.support.effort import examples
from tests.support.programs.changed_machine import ChangedMachine

WORDS = {
    "dev": ("eth0", "eth1", "veth0", "vx0"),
    "prefix": ("default", "10.8.0.0/16", "10.9.0.0/24"),
    "gateway": ("10.0.0.254", "10.1.0.9", "10.2.0.2"),
    "chain": ("INPUT", "FORWARD", "mine"),
    "rule": ("-j DROP", "-p tcp --dport 80 -j ACCEPT", "-j mine", "-m comment --comment 'a b'"),
    "n": ("1", "2"),
    "bit": ("0", "1"),
}
COMMANDS = (
    "ip link set {dev} down",
    "ifconfig {dev} up",
    "ip link set {dev} mtu 1{n}00",
    "ip link set {dev} address 02:00:00:00:01:0{n}",
    "ip link del {dev}",
    "ip link set {dev} name renamed",
    "ip link set eth1 netns pod",
    "ip link add new{n} type veth peer name far{n} netns pod",
    "ip -n pod link set eth0 down",
    "brctl delif br0 veth0",
    "bridge link set dev veth0 hairpin on",
    "bridge fdb append 00:00:00:00:00:00 dev vx0 dst 10.0.0.{n}",
    "bridge fdb del 00:00:00:00:00:00 dev vx0",
    "ip addr add 10.0.0.5{n}/24 dev eth0",
    "ip addr del 10.0.0.1/24 dev eth0",
    "ip addr flush dev {dev}",
    "ip route replace {prefix} via {gateway}",
    "ip route append {prefix} via {gateway}",
    "ip route add {prefix} via {gateway} metric {n} table 10{bit}",
    "ip route add 10.7.0.0/16 nexthop via 10.0.0.254 nexthop via 10.0.0.9 weight {n}",
    "ip route replace blackhole {prefix}",
    "ip route del {prefix}",
    "ip route append 10.1.0.0/24 via 10.1.0.9",
    "ip route flush proto boot",
    "route add -net 10.8.0.0/16 gw {gateway}",
    "ip rule add pref {n} to 10.{bit}.0.0/16 lookup 100",
    "ip rule del pref {n}",
    "ip rule flush",
    "arp -s 10.0.0.7 02:00:00:00:02:0{n}",
    "ip neigh del 10.0.0.7 dev eth0",
    "iptables -A {chain} {rule}",
    "iptables -I {chain} {n} {rule}",
    "iptables -R {chain} {n} {rule}",
    "iptables -D {chain} {n}",
    "iptables -F",
    "iptables -N mine",
    "iptables -X",
    "iptables -E mine yours",
    "iptables -P FORWARD DROP",
    "iptables -t nat -A POSTROUTING -o {dev} -j MASQUERADE",
    "iptables-save | grep -v 'dport 22' | iptables-restore",
    "nft flush ruleset",
    "ipset add office 10.{n}.0.0/16",
    "ipset flush",
    "ipset create other hash:net",
    "ipset swap office other",
    "ipset destroy office",
    "sysctl -w net.ipv4.ip_forward={bit}",
    "sysctl -w net.ipv4.conf.{dev}.forwarding={bit}",
    "echo {n} > /proc/sys/net/ipv4/conf/{dev}/rp_filter",
    "ip netns exec pod sysctl -w net.ipv4.ip_default_ttl={n}",
    "tc qdisc replace dev {dev} root netem delay {n}ms loss {bit}%",
    "tc qdisc add dev {dev} root tbf rate {n}mbit burst 3000 limit 9000",
    "tc qdisc del dev {dev} root",
    "ethtool -K {dev} tx off",
)
_words = st.fixed_dictionaries({name: st.sampled_from(each) for name, each in WORDS.items()})
scripts = st.lists(st.builds(str.format_map, st.sampled_from(COMMANDS), _words), max_size=12)


async def check_undo(script: list[str]) -> None:
    machine = await ChangedMachine().set_up()
    first = await machine.state()
    for line in script:
        await machine.run(["sh", "-c", line])
    for entry in reversed([*journal_of(machine.kernel).entries]):
        for command in entry.undo().commands():
            status, output = await machine.run(command)
            assert status == 0, (entry.command, command, output)
        assert not entry.undo().is_in_effect, entry.command
    assert await machine.state() == first


@settings(max_examples=examples(40))
@given(scripts)
def test_undoing_all_changes_restores_the_kernel(script: list[str]) -> None:
    asyncio.run(check_undo(script))


_lines = st.lists(st.sampled_from("abcd"), max_size=7)


@given(_lines, _lines, st.lists(st.integers(0, 7), max_size=3))
def test_a_reversal_restores_the_lines_and_keeps_later_ones(
    before: list[str], after: list[str], later: list[int]
) -> None:
    now = list(after)
    for index in later:
        now.insert(index, "later")

    result = reversal(before, after, now, edit_between(before, after)).applied(before, now)

    assert [line for line in result if line != "later"] == before
    assert result.count("later") == len(later)
