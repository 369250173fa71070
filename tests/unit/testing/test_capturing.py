"""Packets that a test collects while it does something."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.testing.captures import capture

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, AsyncIterator


class Node:
    """A control socket whose capture runs until it is stopped."""

    is_broken = False

    async def netns(self) -> Any:
        return [{"name": "a", "addresses": ["10.2.0.1"], "devices": ["eth0"]}]

    async def capture(self, *_: str, stop: AsyncIterator[Any]) -> AsyncGenerator[Any, None]:
        if self.is_broken:
            raise ConnectionError("the node is gone")
        yield {"data": b""}
        async for _ in stop:
            return


async def test_an_error_of_the_test_is_raised_as_it_is() -> None:
    with pytest.raises(AssertionError, match="no answer"):
        async with capture(Node(), "10.2.0.1", "eth0"):
            raise AssertionError("no answer")


async def test_a_lost_node_aborts_the_capture_with_its_error() -> None:
    node = Node()
    node.is_broken = True
    with pytest.raises(ConnectionError, match="the node is gone"):
        async with capture(node, "10.2.0.1", "eth0"):
            await asyncio.Event().wait()
