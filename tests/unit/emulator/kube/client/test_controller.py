"""What a controller logs of keys that fail."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.kube.client.controller import Controller
from podwire.emulator.kube.client.errors import ApiError

if TYPE_CHECKING:
    from collections.abc import Iterator


@pytest.mark.parametrize(
    ("status", "reason", "warns"),
    [
        (409, "Conflict", False),
        (409, "AlreadyExists", False),
        (404, "NotFound", False),
        (422, "Invalid", True),
    ],
)
async def test_errors_that_the_next_event_resolves_are_not_warnings(
    caplog: pytest.LogCaptureFixture, status: int, reason: str, *, warns: bool
) -> None:
    """A controller may decide before its informer has seen what it wrote itself."""
    answers: Iterator[Exception | None] = iter([ApiError(status, reason, "no"), None])
    done = asyncio.Event()

    async def reconcile(key: str) -> None:
        if (error := next(answers)) is not None:
            raise error
        done.set()

    controller = Controller("endpoints", reconcile)
    controller.queue.add("default/web")
    with caplog.at_level(logging.WARNING):
        task = asyncio.create_task(controller.run())
        await done.wait()
        controller.queue.shut_down()
        await task
    assert bool(caplog.records) == warns
