"""The process that ``SyncCluster.run`` yields."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from asyncio.subprocess import Process
    from collections.abc import Callable, Coroutine

    Do = Callable[[Coroutine[Any, Any, Any]], Any]


class Blocking:
    """An object of the cluster's event loop, whose methods are called there and block."""

    def __init__(self, wrapped: object, do: Do) -> None:
        self._wrapped = wrapped
        self._do = do

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._wrapped, name)
        if isinstance(found, asyncio.StreamReader | asyncio.StreamWriter):
            return Blocking(found, self._do)
        if not callable(found):
            return found

        async def call(*args: Any, **options: Any) -> Any:
            result = found(*args, **options)
            return await result if asyncio.iscoroutine(result) else result

        return lambda *args, **options: self._do(call(*args, **options))


class SyncProcess(Blocking):
    """``asyncio.subprocess.Process`` without ``await``, as are its pipes."""

    _wrapped: Process

    @property
    def pid(self) -> int:
        """The ID of the process that keeps the command running."""
        return self._wrapped.pid

    @property
    def returncode(self) -> int | None:
        """The command's exit code; None while it runs or restarts."""
        return self._wrapped.returncode

    def wait(self, timeout: float | None = None) -> int:
        """Return the exit code; raises TimeoutError after ``timeout`` seconds."""
        return int(self._do(asyncio.wait_for(self._wrapped.wait(), timeout)))
