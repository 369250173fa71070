"""Which packets of the daemons' sessions a node evaluates against its firewall."""

from __future__ import annotations

import pytest

from podwire.agents.node.control.firewall.dry_run import INCOMING, DryRun, Flow
from podwire.agents.node.control.firewall.needed_traffic import bgp_neighbors
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.stack.packet import TCP
from tests.support.diagnosis.evidence import session
from tests.support.programs.changed_machine import ChangedMachine

OWN, ONE, OTHER = (parse_ip(f"10.7.0.{host}") for host in (1, 2, 3))


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        (["-p tcp --dport 179"], [(False, [ONE, OTHER])]),
        (["-p tcp --tcp-flags PSH PSH"], [(True, [ONE, OTHER])]),
        (["-p tcp ! --syn -s 10.7.0.2"], [(True, [ONE])]),
        (["-s 10.7.0.2", "-m state --state ESTABLISHED"], [(False, [ONE]), (True, [OTHER])]),
        (["-m conntrack --ctstate INVALID", "-p tcp ! --syn -m state --state NEW"], []),
    ],
)
async def test_data_is_evaluated_for_the_peers_whose_handshake_passes(
    rules: list[str], expected: list[tuple[bool, list[int]]]
) -> None:
    machine = await ChangedMachine().set_up()
    await machine.sh("iptables -F INPUT; iptables -P INPUT ACCEPT")
    for rule in rules:
        await machine.sh(f"iptables -A INPUT {rule} -j DROP")
    flows = [Flow(INCOMING, TCP, 0, OWN, 49152, 179, "eth0")]
    found = DryRun(machine.kernel.root.netfilter.of(4)).session_verdicts(flows, [ONE, OTHER])
    assert [(flow.is_data, ips) for flow, _, ips in found] == expected


def test_the_port_of_bgp_is_needed_only_for_configured_neighbors() -> None:
    down = session("node-1") | {"protocol": "BGP", "address": "10.7.0.2", "up": False}
    others = [
        down | {"protocol": "API", "address": "10.7.0.3"},
        down | {"address": "fd00::3"},
        down | {"peer": "", "address": "127.0.0.9"},
    ]
    assert bgp_neighbors(others, 4) == {}
    assert bgp_neighbors([down, *others], 4) == {ONE: "node-1"}
