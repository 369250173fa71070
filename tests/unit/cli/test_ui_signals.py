"""``podwire ui`` ends even if a cancellation is lost."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import signal
from unittest.mock import AsyncMock, Mock

import pytest

from podwire.cli import ui
from podwire.map.ui import server


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_signal_ends_a_server_that_swallows_its_cancellation(
    number: int, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    async def service(*_: object) -> None:
        signal.raise_signal(number)
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        await asyncio.sleep(10)
        pytest.fail("the server has survived the signal")

    monkeypatch.setenv("PODWIRE_COMPOSE_SERVICE", "ui")
    monkeypatch.setattr(ui, "_as_service", service)
    monkeypatch.setattr(ui, "CLEANUP_S", 0.01)
    assert asyncio.run(ui._run(argparse.Namespace(name="absent"), ("127.0.0.1", 6480))) == 0
    assert "the dashboard has stopped" in capsys.readouterr().err


async def test_closing_does_not_wait_for_a_stuck_poller(monkeypatch: pytest.MonkeyPatch) -> None:
    stuck = AsyncMock(side_effect=asyncio.Event().wait)
    handler = Mock(_requests=set(), _routes=Mock(jobs=set()), _proxy=AsyncMock())
    handler._source.aclose = stuck
    monkeypatch.setattr(server, "SHUTDOWN_TIMEOUT_S", 0.01)
    await asyncio.wait_for(server.Handler.aclose(handler), 10)
    stuck.assert_awaited_once()
