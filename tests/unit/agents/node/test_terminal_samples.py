"""``--show packets`` omits the emulator's samples, but no user's flow with the same ports."""

from __future__ import annotations

import struct

from podwire.agents.node.core.probe_samples import LIFETIME_S, ProbeSamples
from podwire.agents.node.terminal.core.flows import FlowTable
from podwire.agents.node.terminal.core.headers import Header
from podwire.emulator.net.stack.trace import TraceFilter

CLIENT, SERVER, SEQUENCE, TOKEN = 0x0A000102, 0x0A000202, 1000, b"a sample"
FLAGS = {"S": 0x02, "R": 0x04, ".": 0x10}


def header(protocol, summary, rest):
    fields = (0x45, 0, 24 + len(rest), 0, 0, 64, protocol, 0, CLIENT, SERVER, 4000, 80)
    data = struct.pack("!BBHHHBBHIIHH", *fields) + rest
    return Header(CLIENT, SERVER, protocol, summary, 4000, 80, data=data)


def segment(flag, sequence):
    return header(6, f"TCP [{flag}]", struct.pack("!IIBB6x", sequence, 0, 0x50, FLAGS[flag]))


def datagram(payload):
    return header(17, "UDP", struct.pack("!H2x", 8 + len(payload)) + payload)


def shown(*packets, now=1.0):
    samples = ProbeSamples()
    samples.mark([TraceFilter.tcp(SEQUENCE), TraceFilter.udp(TOKEN)], 0.0)
    table = FlowTable(samples)
    return [table.begins_flow(each, "peer", now) for each in packets]


def test_a_sample_is_omitted_until_a_user_connects_from_its_port():
    sample = [segment("S", SEQUENCE), segment(".", SEQUENCE + 1), segment("R", SEQUENCE + 1)]
    user = [segment("S", 7), segment("S", 7), segment(".", 8)]
    assert shown(*sample, *user) == [False, False, False, True, False, False]


def test_a_users_datagram_from_the_port_of_a_sample_is_shown():
    reply = Header(SERVER, CLIENT, 17, "UDP", 80, 4000)
    assert shown(datagram(TOKEN), reply, datagram(b"of a user")) == [False, False, True]


def test_a_mark_expires():
    assert shown(datagram(TOKEN), now=LIFETIME_S) == [True]
