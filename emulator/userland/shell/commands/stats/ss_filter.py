"""Parses the filters of ``ss``: states, then an expression of addresses and ports."""

from __future__ import annotations

import operator
import re
from collections import deque
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import Addr, Prefix, address_or_none, prefix_or_none, unmapped
from podwire.emulator.net.stack.sock.tcp_state import State
from podwire.emulator.userland.shell.context import whole_number
from podwire.emulator.userland.shell.options import OptionError, not_emulated

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.emulator.net.stack.sock.table import SocketInfo

    Test = Callable[[SocketInfo], bool]

# Words of one filter, which also bounds how deeply it nests.
MAX_WORDS: Final = 200
ALL: Final = frozenset(State)
PASSIVE: Final = frozenset({State.LISTEN, State.CLOSED})
BUCKET: Final = frozenset({State.SYN_RECEIVED, State.TIME_WAIT})
_STATES: Final = {
    "all": ALL,
    "connected": ALL - PASSIVE,
    "synchronized": ALL - PASSIVE - {State.SYN_SENT},
    "bucket": BUCKET,
    "big": ALL - BUCKET,
} | {
    name: frozenset({state})
    for names, state in {
        "established": State.ESTABLISHED,
        "syn-sent": State.SYN_SENT,
        "syn-recv syn-rcv": State.SYN_RECEIVED,
        "fin-wait-1": State.FIN_WAIT_1,
        "fin-wait-2": State.FIN_WAIT_2,
        "time-wait": State.TIME_WAIT,
        "unconnected close closed": State.CLOSED,
        "close-wait": State.CLOSE_WAIT,
        "last-ack": State.LAST_ACK,
        "listening": State.LISTEN,
        "closing": State.CLOSING,
    }.items()
    for name in names.split()
}
_COMPARISONS: Final[dict[str, Callable[[int, int], bool]]] = {
    name: function
    for names, function in {
        "= == eq": operator.eq,
        "!= ne neq": operator.ne,
        "> gt": operator.gt,
        "< lt": operator.lt,
        ">= ge geq": operator.ge,
        "<= le leq": operator.le,
    }.items()
    for name in names.split()
}
_OR: Final = ("or", "|", "||")
_AND: Final = ("and", "&", "&&")


def parse_states(words: list[str]) -> tuple[frozenset[State] | None, list[str]]:
    """Return the states that ``state`` and ``exclude`` select, if any, and the remaining words."""
    states: frozenset[State] | None = None
    while words and words[0] in ("state", "exclude", "excl"):
        if len(words) < 2:
            raise OptionError(f'"{words[0]}" needs the name of a state', 255)
        named = _STATES.get(words[1].lower())
        if named is None:
            raise OptionError(f"wrong state name: {words[1]}", 255)
        if words[0] == "state":
            states = named if states is None else states | named
        else:
            states = (ALL if states is None else states) - named
        words = words[2:]
    return states, words


def parse_expression(words: list[str], ports: Mapping[str, int]) -> Test:
    """Compile an expression; ``ports`` has the names of services.  Raises OptionError."""
    tokens = deque(re.findall(r"[()]|[^\s()]+", " ".join(words)))
    if len(tokens) > MAX_WORDS:
        raise OptionError(f"the filter has more than {MAX_WORDS} words", 255)
    return _Parser(tokens, ports).parse() if tokens else lambda info: True


class _Parser:
    """As in ss, ``and`` and ``or`` have the same precedence and group from the left."""

    def __init__(self, tokens: deque[str], ports: Mapping[str, int]) -> None:
        self._tokens = tokens
        self._ports = ports

    def parse(self) -> Test:
        test = self._sequence()
        if self._tokens:
            raise OptionError('syntax error in the filter at ")"', 255)
        return test

    def _next(self) -> str:
        if not self._tokens:
            raise OptionError("syntax error: the filter is incomplete", 255)
        return self._tokens.popleft()

    def _take(self, *words: str) -> str:
        return self._next() if self._tokens and self._tokens[0] in words else ""

    def _sequence(self) -> Test:
        test = self._term()
        while self._tokens and self._tokens[0] != ")":
            test = _joined(any if self._take(*_OR, *_AND) in _OR else all, test, self._term())
        return test

    def _term(self) -> Test:
        word = self._next()
        if word in ("not", "!"):
            inner = self._term()
            return lambda info: not inner(info)
        if word == "(":
            inner = self._sequence()
            self._next()
            return inner
        if word in ("src", "dst"):
            self._take("=", "==", "eq")
            return self._address(self._next(), is_local=word == "src")
        if word in ("sport", "dport"):
            compare = _COMPARISONS[self._take(*_COMPARISONS) or "="]
            port = self._port(self._next().removeprefix("*").removeprefix(":"))
            return lambda info: compare((info.local if word == "sport" else info.remote).port, port)
        if word in ("dev", "fwmark", "cgroup", "autobound"):
            raise not_emulated(f'the filter "{word}"', 255)
        raise OptionError(f'syntax error in the filter at "{word}"', 255)

    def _port(self, text: str) -> int:
        port = self._ports.get(text, whole_number(text))
        if port is None or port > 0xFFFF:
            raise OptionError(f'"{text}" does not look like a port')
        return port

    def _address(self, text: str, *, is_local: bool) -> Test:
        text = re.sub(r"^inet6?:", "", text)
        if text.startswith("["):
            host, _, service = text[1:].partition("]")
            service = service.removeprefix(":")
        else:
            # The port follows the prefix length, or else the last colon.
            before, slash, after = text.partition("/")
            length, _, service = after.partition(":")
            host = before + slash + length
            if not slash and ":" in text:
                host, _, service = text.rpartition(":")
        port = None if service in ("", "*") else self._port(service)
        prefix = None if host in ("", "*") else _prefix(host)

        def matches(info: SocketInfo) -> bool:
            ip, number = info.local if is_local else info.remote
            is_inside = prefix is None or ip in prefix or unmapped(Addr(ip)) in prefix
            return is_inside and port in (None, number)

        return matches


def _prefix(text: str) -> Prefix:
    prefix = prefix_or_none(text, strict=False)
    if prefix is not None:
        return prefix
    if ":" in text or address_or_none(text.partition("/")[0]) is not None:
        raise OptionError(f'an inet prefix is expected rather than "{text}"')
    raise not_emulated(f'"{text}", which is not an IP address or prefix,')


def _joined(combine: Callable[[list[bool]], bool], left: Test, right: Test) -> Test:
    return lambda info: combine([left(info), right(info)])
