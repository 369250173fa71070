"""The limits and filters of what a node prints in its terminal."""

from __future__ import annotations

import asyncio
import logging

import pytest

import podwire
from podwire.agents.node.core.probe_samples import ProbeSamples
from podwire.agents.node.terminal.core import flows
from podwire.agents.node.terminal.core.headers import ENCRYPTED_SLEEVE, Header
from podwire.agents.node.terminal.core.lasting_facts import LastingFacts
from podwire.agents.node.terminal.limited_log import MAX_LINE_CHARS, MAX_LINES, PERIOD_S
from podwire.agents.node.terminal.protocol_log import ProtocolLog
from podwire.agents.pod_network.protocol import Fact
from podwire.emulator.net.addr import Prefix, parse_ip

NODE, OTHER_NODE, POD = map(parse_ip, ("172.17.4.1", "172.17.4.2", "10.0.1.2"))
TUNNEL = Header(NODE, OTHER_NODE, 4, "IP in IP")


def request(port):
    return Header(POD, NODE, 6, "TCP", port, 80)


def test_a_burst_of_probes_is_counted_and_displaces_no_event(caplog):
    async def main():
        log = ProtocolLog("a", logging.getLogger("a"), shows_probes=True)
        for _ in range(MAX_LINES + 7):
            log.message("sent", "b", "ping")
        log.message("note", "b", "", "a hears \x1b[2J\nforged")
        log.message("note", "b", "", "x" * 1000)
        await asyncio.sleep(2 * PERIOD_S)
        log.message("received", "b", "ack")
        await asyncio.sleep(2 * PERIOD_S)

    caplog.set_level(logging.INFO, "a")
    podwire.run(main, time="virtual")
    assert caplog.messages == [
        *["sends ping to b"] * MAX_LINES,
        r"hears \x1b[2J\nforged",
        "x" * MAX_LINE_CHARS + "…",
        "omitted 7 messages in the last 2 s",
        "receives ack from b",
    ]


def test_a_fact_begins_and_ends_only_when_two_readings_agree():
    both, lasting = [Fact("relays", "stops"), Fact("owns")], LastingFacts()
    readings = [both, [], both, both, both, [], both, [], [], []]
    printed = {at: texts for at, facts in enumerate(readings) if (texts := lasting.update(facts))}
    assert printed == {3: ["relays", "owns"], 8: ["stops"]}


def test_a_flow_includes_its_replies_and_is_new_with_another_peer_or_after_a_silence():
    table = flows.FlowTable(ProbeSamples())
    assert table.begins_flow(request(1), "b", 0)
    assert not table.begins_flow(Header(NODE, POD, 6, "TCP", 80, 1), "b", 1)
    assert table.begins_flow(request(1), "c", 1)
    assert not table.begins_flow(request(1), "b", flows.IDLE_S)
    assert table.begins_flow(request(1), "b", 2 * flows.IDLE_S)


def test_a_full_table_forgets_the_flow_that_was_silent_longest():
    table = flows.FlowTable(ProbeSamples())
    assert all(table.begins_flow(request(port), "b", 0) for port in range(flows.MAX_FLOWS))
    assert not table.begins_flow(request(0), "b", 1)
    assert table.begins_flow(request(flows.MAX_FLOWS), "b", 1)
    assert not table.begins_flow(request(0), "b", 1)
    assert table.begins_flow(request(1), "b", 1)


@pytest.mark.parametrize(
    ("headers", "expected"),
    [
        ((Header(NODE, OTHER_NODE, 6, "TCP", 4000, 179),), True),
        ((Header(NODE, OTHER_NODE, 1, "ICMP", quoted_ports=(7946, 7946)),), True),
        ((Header(POD, POD + 256, 17, "UDP", 7946, 7946), TUNNEL), True),
        ((Header(NODE, OTHER_NODE, 6, "TCP", 4000, 30080),), False),
        ((Header(POD, OTHER_NODE, 6, "TCP", 4000, 179),), False),
        ((Header(POD, POD + 256, 6, "TCP", 4000, 7946), TUNNEL), False),
        ((Header(NODE, OTHER_NODE, 17, ENCRYPTED_SLEEVE, 6783, 6783),), False),
    ],
)
def test_only_the_daemons_traffic_is_routing_traffic(headers, expected):
    assert flows.is_routing_traffic(headers, [Prefix.parse("172.17.4.0/24")]) is expected
