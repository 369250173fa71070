"""Requests and replies as bytes."""

from __future__ import annotations

import struct
from dataclasses import replace
from itertools import accumulate
from unittest import mock

import dns.flags
import dns.message
import dns.opcode
import dns.rcode
import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.userland.dns.core.message import (
    Client,
    NoReplyError,
    Record,
    Reply,
    Request,
    encode_query,
    encode_reply,
    parse_query,
    parse_reply,
)
from podwire.emulator.userland.dns.core.rdata import address

UDP = Client("10.244.1.9", 40000, "udp")
TCP = UDP._replace(protocol="tcp")


def parsed(query: dns.message.Message, client: Client = UDP) -> Request:
    found = parse_query(query.to_wire(), client, 0.0)
    assert isinstance(found, Request)
    return found


def error_of(data: bytes) -> str:
    found = parse_query(data, UDP, 0.0)
    assert isinstance(found, bytes)
    reply = dns.message.from_wire(found)
    assert reply.id == int.from_bytes(data[:2])
    return dns.rcode.to_text(reply.rcode())


def test_request_keeps_the_case_and_the_buffer() -> None:
    query = dns.message.make_query("Web.Example", "A", use_edns=0, payload=1400, want_dnssec=True)
    request = parsed(query)
    assert (request.name, request.qname) == ("web.example.", "Web.Example.")
    assert (request.buffer_size, request.dnssec_ok) == (1400, True)


def test_reply_answers_the_question() -> None:
    query = dns.message.make_query("Web.Example", "A", use_edns=0)
    records = [Record("Web.Example.", 30, address("10.0.0.1"))]
    reply = dns.message.from_wire(
        encode_reply(parsed(query), Reply(answer=records, authoritative=True))
    )
    assert query.is_response(reply)
    assert [str(rrset) for rrset in reply.answer] == ["Web.Example. 30 IN A 10.0.0.1"]
    assert reply.flags & dns.flags.AA
    assert reply.edns == 0


@pytest.mark.parametrize(
    ("payload", "client", "whole"), [(0, UDP, False), (4096, UDP, True), (0, TCP, True)]
)
def test_oversized_responses_are_marked_as_truncated(
    payload: int, client: Client, whole: bool
) -> None:
    query = dns.message.make_query("db.example", "A")
    if payload:
        query.use_edns(0, payload=payload)
    records = [Record("db.example.", 30, address(f"10.0.0.{each}")) for each in range(60)]
    data = encode_reply(parsed(query, client), Reply(answer=records))
    reply = dns.message.from_wire(data)
    assert bool(reply.flags & dns.flags.TC) is not whole
    assert len(reply.answer[0]) == (60 if whole else 30)


@given(st.integers(1, 6000), st.tuples(*[st.integers(0, 130)] * 3))
def test_a_response_has_all_records_that_fit(payload: int, counts: tuple[int, ...]) -> None:
    query = dns.message.make_query("db.example", "A", use_edns=0, payload=payload)
    record, record_bytes = Record("db.example.", 30, address("10.0.0.1")), 16
    answer, authority, additional = ([record] * count for count in counts)
    data = encode_reply(parsed(query), Reply(0, answer, authority, additional))
    room = (max(payload, 512) - len(query.to_wire())) // record_bytes
    _, flags, _, *found = struct.unpack_from("!6H", data)
    found[-1] -= 1  # The OPT record is never omitted.
    assert [*accumulate(found)] == [min(total, room) for total in accumulate(counts)]
    assert len(data) == len(query.to_wire()) + sum(found) * record_bytes
    assert bool(flags & dns.flags.TC) == (sum(counts) > room)


def test_messages_that_differ_only_in_their_id_are_converted_once() -> None:
    query = dns.message.make_query("once.example", "A", use_edns=0, payload=1400, id=7)
    first = parsed(query)
    second = replace(first, id=0x0102)
    records = [Record("once.example.", 30, address("10.0.0.1"))]
    responses = [encode_reply(request, Reply(answer=records)) for request in (first, second)]

    assert encode_query(first) == query.to_wire()
    earlier = parse_reply(responses[0], first)
    assert earlier is not None
    earlier.answer.clear()  # A plugin may change its reply.
    with mock.patch.object(dns, "message") as converter:
        assert encode_query(second) == b"\x01\x02" + query.to_wire()[2:]
        later = parse_reply(responses[1], second)
    assert converter.mock_calls == []
    assert later is not None
    assert later.answer == records
    assert parse_reply(responses[0], second) is None
    assert parse_reply(responses[1], second.about("other.example.")) is None
    assert parse_reply(encode_query(second), second) is None


def test_errors_of_malformed_requests() -> None:
    good = dns.message.make_query("web.example", "A").to_wire()
    assert error_of(good[:-3]) == "FORMERR"
    loop = good[:12] + b"\xc0\x0c" + good[-4:]
    assert error_of(loop) == "FORMERR"
    two = good[:4] + b"\0\2" + good[6:] + good[12:]
    assert error_of(two) == "FORMERR"
    status = dns.message.make_query("web.example", "A")
    status.set_opcode(dns.opcode.STATUS)
    assert error_of(status.to_wire()) == "NOTIMP"
    chaos = dns.message.make_query("version.bind", "TXT", "CH").to_wire()
    assert error_of(chaos) == "REFUSED"
    newer = dns.message.make_query("web.example", "A", use_edns=1).to_wire()
    assert error_of(newer) == "BADVERS"


def test_responses_get_no_reply() -> None:
    query = dns.message.make_query("web.example", "A")
    for data in (dns.message.make_response(query).to_wire(), b"short"):
        with pytest.raises(NoReplyError):
            parse_query(data, UDP, 0.0)


@given(st.binary(max_size=200))
def test_any_bytes_are_answered_or_ignored(data: bytes) -> None:
    try:
        found = parse_query(data, UDP, 0.0)
    except NoReplyError:
        return
    if isinstance(found, Request):
        found = encode_reply(found, Reply())
    assert found[:2] == data[:2]
