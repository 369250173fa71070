"""A regular expression that backtracks excessively is aborted and reported."""

from __future__ import annotations

import contextlib
import time
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base import cpu_limit, patterns
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.patterns import Pattern
from tests.support.net.dns_server import NameServer
from tests.support.programs.nginx_answers import OwnServer, configuration
from tests.support.programs.shells import run

if TYPE_CHECKING:
    from collections.abc import Iterator

ENDLESS = r"(a*)*b"
TEXT = "a" * 40
SAYS = "takes too long"


@pytest.fixture(autouse=True)
def _short_limit(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Shorten the timer's ticks; ``forget_timer`` makes the next match set it again."""
    monkeypatch.setattr(cpu_limit, "TICK_S", 0.025)
    monkeypatch.setattr(patterns, "MAX_CPU_S", 0.025)
    cpu_limit._WATCH.forget_timer()
    yield
    cpu_limit._WATCH.forget_timer()


@pytest.mark.slow
def test_a_match_is_aborted_at_the_cpu_time_limit() -> None:
    began_s = time.process_time()
    for match in ("search", "match", "fullmatch", "split"):
        with pytest.raises(UsageError, match=SAYS):
            getattr(Pattern(ENDLESS), match)(TEXT)
    with pytest.raises(UsageError, match=SAYS):
        list(Pattern(ENDLESS).finditer(TEXT))
    with pytest.raises(UsageError, match=SAYS):
        Pattern(ENDLESS).sub("", TEXT)
    assert time.process_time() - began_s < 5
    assert Pattern("a+").sub("b", TEXT) == "b"


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        f"grep -E '{ENDLESS}'",
        f"sed -E 's/{ENDLESS}//'",
        f"awk '/{ENDLESS}/'",
        rf"expr {TEXT} : '\(a*\)*b'",
        f"[[ {TEXT} =~ {ENDLESS} ]]",
    ],
)
async def test_commands_name_the_expression_that_timed_out(command: str) -> None:
    status, out, err = await run(command, stdin=TEXT.encode())
    assert SAYS in err
    assert (status, out) == (1 if command.startswith("sed") else 2, "")


def test_nginx_answers_500_and_logs_the_location() -> None:
    with contextlib.closing(OwnServer()) as server:
        place = f'server {{ listen 18080; location ~ "{ENDLESS}" {{ return 200; }} }}'
        assert server.start(configuration("config", place)) == ""
        answer = server.ask("18080", f"GET /{TEXT} HTTP/1.0\r\n\r\n".encode())
        assert answer.startswith(b"HTTP/1.1 500 ")
        assert SAYS in server.log()


def test_dns_needs_no_time_limit() -> None:
    names = NameServer(f".:53 {{\n errors\n rewrite name regex {ENDLESS} a.b\n}}\n")
    assert names.ask(TEXT).rcode == "REFUSED"
    assert not any(SAYS in line for line in names.log)
