"""What the journal of a machine keeps of commands, and how it takes them back."""

from __future__ import annotations

import shlex

import pytest

from podwire.emulator.net.addr import parse_address
from podwire.emulator.userland.shell.changes.etcd_keys import record_write
from podwire.emulator.userland.shell.changes.journal import MAX_ENTRIES, MAX_REPEATS, journal_of
from tests.support.programs.changed_machine import ChangedMachine


@pytest.fixture
async def machine() -> ChangedMachine:
    return await ChangedMachine().set_up()


def undo_of(machine: ChangedMachine, index: int) -> list[str]:
    return [shlex.join(argv) for argv in machine.changes()[index]["undo"]]


async def test_commands_that_change_nothing_leave_nothing(machine: ChangedMachine) -> None:
    await machine.sh(
        "ip route; iptables -L; iptables -Z; ip route add default via 10.0.0.9; "
        "ip link set eth0 up; iptables-save | iptables-restore; "
        "sysctl -w net.ipv4.ip_forward=1; ipset list"
    )
    assert machine.changes() == []


async def test_a_deleted_rule_returns_at_its_position(machine: ChangedMachine) -> None:
    await machine.sh("iptables -D INPUT 2; iptables -I INPUT 1 -p udp -j ACCEPT")
    assert undo_of(machine, 0) == ["iptables -I INPUT 3 -p tcp -m tcp --dport 80 -j ACCEPT"]

    await machine.sh("iptables -I INPUT -p tcp --dport 80 -j ACCEPT")
    assert not machine.changes()[0]["is_in_effect"]


async def test_the_routes_of_a_device_stay_lost_after_it_is_up(machine: ChangedMachine) -> None:
    route = "ip route replace 10.8.0.0/16 via 10.1.0.9 dev eth1 mtu 1400"
    await machine.sh("ip link set eth1 down")
    assert undo_of(machine, 0) == ["ip link set dev eth1 up", route]

    await machine.sh("ip link set eth1 up")
    assert undo_of(machine, 0) == [route]


def routing_of(machine: ChangedMachine) -> object:
    ns, address = machine.kernel.root, parse_address("10.8.0.1")
    sysctls = [ns.sysctl.read(name, ns.devices) for name in ns.sysctl.names(ns.devices)]
    return ns.routes(), ns.source_address(address), ns.hop_limit(address), sysctls


@pytest.mark.parametrize(
    "command",
    [
        "ip route add blackhole 10.8.0.0/25",
        "ip route replace 10.8.0.0/16 via 10.0.0.9",
        "ip route flush table main",
        "ip rule add pref 5 prohibit",
        "ip rule del pref 32766",
        "sysctl -w net.ipv4.ip_forward=0",
        "sysctl -w net.ipv4.ip_default_ttl=1",
    ],
)
async def test_a_suspension_hides_a_change_and_leaves_no_trace(
    machine: ChangedMachine, command: str
) -> None:
    await machine.sh("sysctl -w net.ipv4.conf.eth1.forwarding=0")
    before = routing_of(machine)
    await machine.sh(command)
    after, stored = routing_of(machine), dict(machine.kernel.root.sysctl)
    *_, entry = journal_of(machine.kernel).entries

    assert entry.can_be_suspended()
    with entry.suspended():
        assert routing_of(machine) == before != after
    assert (routing_of(machine), machine.kernel.root.sysctl) == (after, stored)


@pytest.mark.parametrize(
    "script",
    [
        "ip link set eth1 down",
        "ip route del 10.8.0.0/16; ip link del eth1",
        "sysctl -w net.ipv6.conf.all.forwarding=1",
        "sysctl -w net.ipv4.ip_local_port_range='40000 40001'",
        "iptables -F INPUT",
    ],
)
async def test_some_changes_cannot_be_suspended(machine: ChangedMachine, script: str) -> None:
    await machine.sh(script)
    entry, *_ = journal_of(machine.kernel).entries
    assert not entry.can_be_suspended()


async def test_a_deleted_namespace_takes_its_changes_along(machine: ChangedMachine) -> None:
    await machine.sh("ip netns exec pod sh -c 'echo 9 > /proc/sys/net/ipv4/ip_default_ttl'")
    assert undo_of(machine, 0) == ["ip netns exec pod sysctl -w net.ipv4.ip_default_ttl=64"]

    await machine.sh("ip netns del pod")
    assert not machine.changes()[0]["is_in_effect"]


async def test_loops_and_scripts_displace_only_their_own(machine: ChangedMachine) -> None:
    await machine.sh("ip route del default")
    await machine.sh(
        "for i in $(seq 12); do iptables -I OUTPUT -j DROP; iptables -D OUTPUT 1; done"
    )
    changes = machine.changes()
    assert len(changes) == 1 + 2 * MAX_REPEATS
    assert [each["is_in_effect"] for each in changes[1:-1]] == [False] * (2 * MAX_REPEATS - 1)

    await machine.sh(
        f"for i in $(seq {MAX_ENTRIES}); do iptables -A OUTPUT -m mark --mark $i; done"
    )
    assert len(machine.changes()) == MAX_ENTRIES
    assert machine.changes()[0]["command"] == ["ip", "route", "del", "default"]


async def test_a_rewritten_file_is_one_change(machine: ChangedMachine) -> None:
    machine.files.write("/etc/hosts", b"10.0.0.1 a\n10.0.0.2 b\n")
    await machine.sh("{ echo 10.0.0.1 a; echo 10.0.0.3 b; } > /etc/hosts; echo x > /tmp/hosts")
    (change,) = machine.changes()
    lines = [(each["before"], each["after"]) for each in change["effects"]]
    assert lines == [("10.0.0.2 b", ""), ("", "10.0.0.3 b")]


async def test_only_the_values_of_flannels_keys_are_kept(machine: ChangedMachine) -> None:
    secret, config = "/registry/secrets/default/db", "/coreos.com/network/config"
    for key, value in ((secret, b"hunter"), (config, b"{}")):
        record_write(machine.shell, "http://etcd:2379", key, {key.encode(): value + b"1"}, value)
    assert "hunter" not in repr(machine.changes())
    assert undo_of(machine, 0) == []
    assert machine.changes()[1]["undo"][0][-3:] == ["put", config, "{}1"]
