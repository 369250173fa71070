"""Requests, files and patterns, also wrong ones."""

from __future__ import annotations

import contextlib
import fnmatch
import math

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.base.errors import WireError
from podwire.emulator.userland.redis.core.cli_format import csv, json
from podwire.emulator.userland.redis.core.config import ConfigError, parse_config
from podwire.emulator.userland.redis.core.packed import unpack_lzf
from podwire.emulator.userland.redis.core.patterns import compile_pattern
from podwire.emulator.userland.redis.core.rdb import dump, load
from podwire.emulator.userland.redis.core.resp import (
    Failure,
    Pairs,
    ProtocolError,
    Reply,
    ReplyParser,
    RequestParser,
    Simple,
    encode,
    encode_request,
)
from podwire.emulator.userland.redis.core.store import Database
from podwire.emulator.userland.redis.core.values import Hash, List, Set, SortedSet, Value
from podwire.emulator.userland.redis.programs import full_version

TEXTS = st.binary(max_size=80)
SCORES = st.floats(allow_nan=False)
VALUES: st.SearchStrategy[Value] = st.one_of(
    TEXTS,
    st.binary(min_size=60, max_size=20_000),
    st.lists(TEXTS, min_size=1).map(List),
    st.dictionaries(TEXTS, TEXTS, min_size=1).map(Hash),
    st.dictionaries(TEXTS, st.none(), min_size=1).map(Set),
    st.dictionaries(TEXTS, SCORES, min_size=1).map(lambda each: SortedSet(each.items())),
)


@given(st.lists(st.lists(TEXTS, min_size=1), min_size=1), st.integers(1, 50))
def test_requests_arrive_in_any_chunks(requests: list[list[bytes]], size: int) -> None:
    data = b"".join(map(encode_request, requests))
    parser = RequestParser()
    found = []
    for at in range(0, len(data), size):
        parser.feed(data[at : at + size])
        while (words := parser.next()) is not None:
            found.append(words)
    assert found == requests


@given(st.binary(max_size=200))
def test_garbage_is_a_protocol_error_or_a_command(data: bytes) -> None:
    parser = RequestParser()
    parser.feed(data)
    try:
        while parser.next() is not None:
            pass
    except ProtocolError:
        pass


@pytest.mark.parametrize("protocol", [2, 3])
def test_replies_are_read_as_they_were_written(protocol: int) -> None:
    reply = [b"a", 1, None, [b"b", []], b"", 1.5 if protocol == 3 else b"1.5"]
    out = bytearray()
    encode(reply, out, protocol=protocol)
    encode(Pairs([b"a", 1]), out, protocol=protocol)
    parser = ReplyParser()
    for byte in bytes(out[:-1]):
        parser.feed(bytes([byte]))
    assert parser.next() == (reply,)
    assert parser.next() is None
    parser.feed(bytes(out[-1:]))
    assert parser.next() == ([b"a", 1],)


@pytest.mark.parametrize("number", [10**18, 2**63 - 1, -(2**63)])
def test_an_integer_reply_has_up_to_64_bits(number: int) -> None:
    parser = ReplyParser()
    parser.feed(b":%d\r\n:%d\r\n" % (number, 2**63))
    assert parser.next() == (number,)
    with pytest.raises(ProtocolError):
        parser.next()


@given(st.dictionaries(TEXTS, st.tuples(VALUES, st.none() | st.integers(0, 2**62)), min_size=1))
def test_a_file_round_trips_the_data(data: dict[bytes, tuple[Value, int | None]]) -> None:
    db = Database(5)
    db.values = {key: value for key, (value, _) in data.items()}
    db.expires = {key: time for key, (_, time) in data.items() if time is not None}
    (found,) = load(dump([Database(0), db]))
    assert (found.number, found.expires) == (5, db.expires)
    assert found.values.keys() == db.values.keys()
    for key, value in db.values.items():
        other = found.values[key]
        if isinstance(value, SortedSet):
            assert isinstance(other, SortedSet)
            assert other.scores == value.scores
        else:
            assert other == value


@given(st.binary(max_size=200))
def test_a_damaged_file_is_a_wire_error(data: bytes) -> None:
    with contextlib.suppress(WireError):
        load(b"REDIS0011" + data)


def test_an_idle_time_may_exceed_the_size_of_the_file() -> None:
    idle_for_an_hour = b"\xf8\x4e\x10"
    (db,) = load(b"REDIS0011" + idle_for_an_hour + b"\x00\x01k\x01v\xff" + bytes(8))
    assert db.values == {b"k": b"v"}


def test_compressed_text_may_repeat_itself() -> None:
    assert unpack_lzf(b"\x00a\xe0\x05\x00", 15) == b"a" * 15
    with pytest.raises(WireError):
        unpack_lzf(b"\x00a\xe0\x05\x09", 15)


@given(st.text("ab*?", max_size=8), st.text("ab", max_size=8))
def test_patterns_match_like_file_names(pattern: str, name: str) -> None:
    found = compile_pattern(pattern.encode()).fullmatch(name.encode()) is not None
    assert found == fnmatch.fnmatchcase(name, pattern)


def test_no_pattern_takes_long() -> None:
    assert compile_pattern(b"*a" * 50 + b"b").fullmatch(b"a" * 5000) is None


def test_a_configuration_is_read_as_redis_does() -> None:
    text = 'port 7000\n# no\nSAVE 60 1\nsave 10 2\nslaveof master 6379\nmaxmemory 2mb\ndir "/a b"\n'
    config = parse_config(text, "7.0.15")
    names = ("port", "save", "replicaof", "maxmemory", "dir")
    assert [config.get(name) for name in names] == [
        "7000", "60 1 10 2", "master 6379", "2097152", "/a b",
    ]  # fmt: skip
    for wrong in ("nosuch 1", "port abc", "appendonly maybe", "maxmemory 2xb", "port 1 2", 'dir "'):
        with pytest.raises(ConfigError, match="FATAL CONFIG FILE ERROR"):
            parse_config(wrong, "7.0.15")


@pytest.mark.parametrize(
    ("line", "complaint"),
    [
        ("replicaof master abc", "Invalid master port"),
        ("replicaof master 65536", "Invalid master port"),
        ("replicaof master", "wrong number of arguments"),
        ("port 65536", "argument must be between 0 and 65535 inclusive"),
        ("databases 0", "argument must be between 1 and 2147483647 inclusive"),
        ("repl-ping-replica-period 0", "argument must be between 1 and 2147483647 inclusive"),
    ],
)
def test_an_unusable_numeric_setting_is_rejected(line: str, complaint: str) -> None:
    with pytest.raises(ConfigError, match=f"\n{complaint}$"):
        parse_config(line, "7.0.15")


@pytest.mark.parametrize(
    ("tag", "version"),
    [
        ("7.0.15", "7.0.15"),
        ("7.0-alpine", "7.0.15"),
        ("5", "5.0.14"),
        ("6.0.1-alpine3.12", "6.0.1"),
    ],
)
def test_the_tag_determines_the_version(tag: str, version: str) -> None:
    assert full_version(tag) == version
    assert full_version("latest") == full_version("alpine") == full_version("bookworm")


def test_infinite_scores_are_kept() -> None:
    db = Database(0)
    db.values[b"z"] = SortedSet([(b"a", math.inf), (b"b", -math.inf)])
    value = load(dump([db]))[0].values[b"z"]
    assert isinstance(value, SortedSet)
    assert value.scores == {b"a": math.inf, b"b": -math.inf}


@pytest.mark.parametrize(
    ("reply", "as_csv", "as_json"),
    [
        (None, "NULL", "null"),
        (7, "7", "7"),
        (Simple("OK"), '"OK"', '"OK"'),
        (b'x"y', '"x\\"y"', '"x\\"y"'),
        ([b"0", [b"a", None]], '"0","a",NULL', '["0",["a",null]]'),
        (Pairs([b"f", 1.5]), '"f",1.5', '{"f":1.5}'),
        (Failure("ERR no"), 'ERROR,"ERR no"', 'error:"ERR no"'),
    ],
)
def test_replies_for_programs(reply: Reply, as_csv: str, as_json: str) -> None:
    assert (csv(reply), json(reply)) == (as_csv, as_json)
