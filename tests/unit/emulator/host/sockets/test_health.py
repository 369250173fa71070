"""A container's health check: it waits for the component, and then costs nothing."""

from __future__ import annotations

import asyncio
import random
import sys
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from podwire import healthcheck
from podwire.emulator.base.clock import real_clock
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.host.sockets.health import answering_health_checks

if TYPE_CHECKING:
    from collections.abc import Iterator


@pytest.fixture
def path(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    with tempfile.TemporaryDirectory(prefix="pw-") as folder:
        found = str(Path(folder, "health"))
        monkeypatch.setenv(healthcheck.VARIABLE, found)
        yield found


def ask(path: str, within_s: float) -> asyncio.Task[bytes]:
    asking = asyncio.to_thread(healthcheck.ask, path, time.monotonic() + within_s)
    return asyncio.create_task(asking)


async def test_a_check_gets_its_response_when_the_component_is_ready(path: str) -> None:
    is_due = asyncio.Event()
    reported: list[str] = []

    async def role(env: RoleEnv) -> None:
        await is_due.wait()
        env.ready("now")
        await asyncio.Event().wait()

    env = RoleEnv(real_clock(), random.Random(0), on_ready=reported.append)
    running = asyncio.create_task(answering_health_checks(role)(env))
    # A check that gives up does not count as answered.
    assert await ask(path, 0.3) == b""
    early = ask(path, 30.0)
    await asyncio.sleep(0)
    is_due.set()
    assert await early == healthcheck.FIRST_RESPONSE
    assert await ask(path, 30.0) == healthcheck.LATER_RESPONSE
    assert reported == ["now"]
    running.cancel()
    await asyncio.wait([running])


def test_without_the_variable_a_component_is_unchanged(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(healthcheck.VARIABLE, raising=False)

    async def role(env: RoleEnv) -> None:
        raise AssertionError

    assert answering_health_checks(role) is role


@pytest.mark.parametrize(
    ("answer", "code"),
    [(b"", 1), (healthcheck.FIRST_RESPONSE, 0), (healthcheck.LATER_RESPONSE, "sleeps")],
)
def test_only_later_checks_are_long_running(
    path: str, monkeypatch: pytest.MonkeyPatch, answer: bytes, code: int | str
) -> None:
    def sleep(*argv: object) -> None:
        sys.exit("sleeps")

    monkeypatch.setattr(healthcheck, "ask", lambda *_: answer)
    monkeypatch.setattr(healthcheck.os, "execvp", sleep)
    with pytest.raises(SystemExit) as ended:
        sys.exit(healthcheck.main())
    assert ended.value.code == code
