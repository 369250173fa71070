"""Random commands and malformed requests get the same replies from Debian's Redis."""

from __future__ import annotations

import random
import socket
from typing import Final

import pytest

from podwire.emulator.userland.redis.core.commands import (
    hashes,
    keys,
    lists,
    sets,
    sorted_sets,
    strings,
)
from tests.support.effort import examples
from tests.support.programs.redis_replies import (
    NO_REDIS,
    SERVER,
    OwnServer,
    RealServer,
    real_server,
)

pytestmark = pytest.mark.skipif(not SERVER, reason=NO_REDIS)

COMMANDS: Final = {
    name: command
    for group in (strings, lists, hashes, sets, sorted_sets, keys)
    for name, command in group.COMMANDS.items()
}
# What waits, depends on the time or is random.
LEFT_OUT: Final = frozenset(
    (
        *("blpop", "brpop", "bzpopmin", "bzpopmax", "blmove", "brpoplpush", "move", "object"),
        *("expire", "pexpire", "expireat", "pexpireat", "setex", "psetex", "getex", "ttl", "pttl"),
        *("spop", "srandmember", "hrandfield", "zrandmember", "randomkey", "sort", "sort_ro"),
        # Redis' order of a great set's elements is its own.
        *("scan", "sscan"),
    )
)
UNORDERED: Final = frozenset(("keys", "smembers", "sinter", "sunion", "sdiff"))
WORDS: Final = (
    *("1", "2", "-1", "0", "10", "3.5", "x", "y", "z", "abc", "", "NX"),
    *("XX", "GT", "LT", "CH", "INCR", "KEEPTTL", "GET", "LIMIT", "WITHSCORES", "BYSCORE", "BYLEX"),
    *("REV", "COUNT", "MATCH", "*", "RANK", "-inf", "+inf", "(1", "[x", "-", "+", "LEFT", "RIGHT"),
    *("BEFORE", "AFTER", "WEIGHTS", "AGGREGATE", "SUM", "MAX", "REPLACE", "1e3", "nan", "0x10"),
    "99999999999999999999",
)


def request(rng: random.Random) -> str:
    name = rng.choice([each for each in COMMANDS if each not in LEFT_OUT])
    command = COMMANDS[name]
    count = abs(command.arity) - 1
    if command.arity < 0:
        count += rng.choice((0, 0, 0, 1, 1, 2, 3, 4))
    words = [name, *("" for _ in range(count))]
    places = range(len(words))[command.first :: command.step] if command.first else range(0)
    last = command.last if command.last >= 0 else len(words)
    for at in range(1, len(words)):
        is_key = (at in places and at <= last) or (not command.first and rng.random() < 0.5)
        common = WORDS[:12] if rng.random() < 0.6 else WORDS
        words[at] = f'"{rng.choice("abcd" if is_key else common)}"'
    return " ".join(words)


@pytest.mark.parametrize("seed", range(3))
def test_random_commands_get_the_same_replies(seed: int) -> None:
    rng = random.Random(seed)
    own = OwnServer()
    with real_server(SERVER) as port:
        real = RealServer(port)
        for number in range(examples(3000)):
            if number % 200 == 0:
                real.restart()
                own.restart()
                said = []
            line = request(rng)
            said.append(line)
            wanted, found = real.ask(line), own.ask(line)
            if line.partition(" ")[0] in UNORDERED:
                wanted, found = (
                    "".join(sorted(each.partition(") ")[2] for each in text.splitlines()))
                    for text in (wanted, found)
                )
            assert found == wanted, "\n".join(said)
        real.close()


@pytest.mark.parametrize(
    "data",
    [
        b"*1\r\n+PING\r\n",
        b"*a\r\n",
        b"*-1\r\nPING\r\n",
        b"*0\r\nPING\r\n",
        b"*1\r\n$-1\r\n",
        b"*1\r\n$a\r\n",
        b"*1\r\n$99999999999\r\n",
        b'GET "a\r\n',
        b'GET "a"b\r\n',
        b"\r\n\n  \r\nPING\n",
        b"GET " + b"a" * 70_000,
        b"*" + b"1" * 70_000,
        b"*1\r\n$" + b"1" * 70_000,
        b"GET / HTTP/1.1\r\n\r\nPING\r\n",
        b"GET / HTTP/1.1\r\nHost: redis\r\n\r\n",
        b"*1\r\n$4\r\nPINGxxPING\r\n",
    ],
)
def test_malformed_requests_get_the_same_replies(data: bytes) -> None:
    own = OwnServer()
    with (
        real_server(SERVER) as port,
        socket.create_connection(("127.0.0.1", port), timeout=60) as real,
    ):
        real.sendall(data)
        real.shutdown(socket.SHUT_WR)
        wanted = b""
        try:
            while part := real.recv(65536):
                wanted += part
        except ConnectionResetError:
            # It had not read all when it closed.
            pass
    assert own.answer_to(data) == wanted
