"""Names in programs: search lists, attempts and errors of glibc and musl."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

import dns.rcode
import pytest

from podwire.emulator.userland.dns.core.lookup import LookupFailedError, addresses
from podwire.emulator.userland.dns.core.message import Record, Reply
from podwire.emulator.userland.dns.core.rdata import A, address
from podwire.emulator.userland.dns.core.resolv_conf import parse_resolv_conf

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.userland.dns.core.lookup import Round

POD = """
search default.svc.cluster.local svc.cluster.local cluster.local
nameserver 10.96.0.10
options ndots:5
"""
NXDOMAIN = dns.rcode.NXDOMAIN


class Zone:
    """A name server with some addresses; ``tried`` has the queried names."""

    def __init__(self, known: dict[str, str], other: int = NXDOMAIN) -> None:
        self.known = known
        self.other = other
        self.tried: list[str] = []
        self.rounds: list[Round] = []

    def __call__(self, step: Round) -> list[Reply | None]:
        self.rounds.append(step)
        name = step.questions[0].name
        self.tried.append(name)
        if name not in self.known:
            return [Reply(rcode=self.other)] * 2
        records = [Record(name, 30, address(self.known[name]))] if self.known[name] else []
        return [Reply(answer=records if q.type == A else []) for q in step.questions]


def look_up(
    name: str,
    server: Callable[[Round], list[Reply | None]],
    *,
    conf: str = POD,
    libc: str = "glibc",
) -> list[str]:
    asking = addresses(name, parse_resolv_conf(conf), libc, random.Random(1))
    replies: list[Reply | None] | None = None
    try:
        while True:
            replies = server(next(asking) if replies is None else asking.send(replies))
    except StopIteration as done:
        found: list[str] = done.value.addresses
        return found


def error_of(name: str, server: Callable[[Round], list[Reply | None]], libc: str) -> str:
    with pytest.raises(LookupFailedError) as caught:
        look_up(name, server, libc=libc)
    return str(caught.value)


@pytest.mark.parametrize("libc", ["glibc", "musl"])
def test_search_list_comes_first_for_short_names(libc: str) -> None:
    zone = Zone({"web.prod.svc.cluster.local.": "10.96.0.5"})
    assert look_up("web.prod", zone, libc=libc) == ["10.96.0.5"]
    assert zone.tried == ["web.prod.default.svc.cluster.local.", "web.prod.svc.cluster.local."]


def test_dot_at_the_end_switches_the_search_off() -> None:
    zone = Zone({"example.com.": "192.0.2.1"})
    assert look_up("example.com.", zone) == ["192.0.2.1"]
    assert zone.tried == ["example.com."]


def test_names_with_enough_dots_are_complete_first() -> None:
    name = "a.b.c.d.e.f"
    zone = Zone({f"{name}.svc.cluster.local.": "10.0.0.1"})
    assert look_up(name, zone) == ["10.0.0.1"]
    assert zone.tried[0] == f"{name}."
    # musl does not search for them at all.
    assert error_of(name, zone, "musl") == "Name does not resolve"


@pytest.mark.parametrize(
    ("other", "libc", "text"),
    [
        (NXDOMAIN, "glibc", "Name or service not known"),
        (NXDOMAIN, "musl", "Name does not resolve"),
        (dns.rcode.SERVFAIL, "glibc", "Temporary failure in name resolution"),
        (dns.rcode.SERVFAIL, "musl", "Try again"),
    ],
)
def test_errors_have_the_libc_messages(other: int, libc: str, text: str) -> None:
    assert error_of("web", Zone({}, other), libc) == text


def test_silence_takes_all_attempts_and_servers() -> None:
    rounds: list[Round] = []

    def silent(step: Round) -> list[Reply | None]:
        rounds.append(step)
        return [None, None]

    conf = "nameserver 10.0.0.1\nnameserver 10.0.0.2\noptions timeout:3 attempts:2\n"
    with pytest.raises(LookupFailedError, match="Temporary failure"):
        look_up("web", silent, conf=conf)
    assert [(step.server, step.timeout_s) for step in rounds] == [
        ("10.0.0.1", 3.0),
        ("10.0.0.2", 3.0),
    ] * 2


def test_a_truncated_response_is_retried_over_tcp() -> None:
    seen: list[bool] = []

    def server(step: Round) -> list[Reply | None]:
        seen.append(step.tcp)
        if not step.tcp:
            return [Reply(truncated=True), Reply()]
        return [Reply(answer=[Record("web.", 30, address("10.0.0.1"))]), Reply()]

    assert look_up("web.", server) == ["10.0.0.1"]
    assert seen == [False, True]


def test_name_with_no_address() -> None:
    zone = Zone({"web.default.svc.cluster.local.": ""})
    assert error_of("web", zone, "glibc") == "No address associated with hostname"


@pytest.mark.parametrize("name", ["a" * 64, "a." * 130, "a..b"])
def test_invalid_names_are_not_queried(name: str) -> None:
    zone = Zone({})
    assert error_of(name, zone, "glibc") == "Name or service not known"
    assert zone.tried == []


def test_no_name_server() -> None:
    with pytest.raises(LookupFailedError, match="Temporary failure"):
        look_up("web", Zone({}), conf="")


@pytest.mark.parametrize(
    ("name", "is_valid"),
    [
        pytest.param("a" * 63, True, id="longest label"),
        pytest.param("a" * 64, False, id="longer label"),
        pytest.param("a" * 64 + ".test", False, id="longer first label"),
        pytest.param("a." * 126 + "a", True, id="longest name"),
        pytest.param("a." * 126 + "aa", False, id="longer name"),
        pytest.param("a..test", False, id="empty label"),
        pytest.param("*.test", True, id="unusual character"),
    ],
)
def test_only_a_valid_name_is_queried(name: str, is_valid: bool) -> None:
    zone = Zone({})
    error_of(name, zone, "glibc")
    assert bool(zone.tried) is is_valid
