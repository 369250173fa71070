"""Passes the errors and exits of an ASGI application to the test; Uvicorn only logs them.

An application need not support the lifespan.  It is assumed not to if it raises any exception
before it receives the startup event, or raises ``AssertionError``, ``KeyError`` or
``NotImplementedError`` without reporting a failed startup.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
from typing import TYPE_CHECKING, Any, Final

from uvicorn.protocols.utils import ClientDisconnected

from podwire.emulator.base.errors import PodwireError
from podwire.testing.instances.errors import failed_assertions
from podwire.testing.instances.instance import CURRENT, is_dead
from podwire.testing.serving.programs import LIFESPAN_TASK

if TYPE_CHECKING:
    from podwire.testing.serving.programs import AsgiApp, Message

# What an application without lifespan support raises when it takes the event for a request.
UNSUPPORTED: Final = (AssertionError, KeyError, NotImplementedError)


class WatchedApp:
    """An ASGI application in one run of its server."""

    def __init__(self, app: AsgiApp) -> None:
        self._app = app
        # Set when Podwire cancels the remaining requests, which is no error of the application.
        self.is_abandoned = False
        self._lifespan_task: asyncio.Task[Any] | None = None
        self._has_started = False
        # Whether it has received a lifespan event and not responded yet.
        self._is_handling_event = False
        # Why its startup or shutdown has failed, and the exception that has ended its lifespan.
        self._failure: str | None = None
        self._cause: BaseException | None = None

    async def __call__(self, scope: Message, receive: Any, send: Any) -> None:
        try:
            if scope["type"] == "lifespan":
                await self._run_lifespan(scope, receive, send)
            else:
                await self._run_request(scope, receive, send)
        except SystemExit as error:
            # A callback's exit ends the container.  Until then, Uvicorn must not respond.
            loop = asyncio.get_running_loop()
            loop.call_soon(sys.exit, error.code)
            with contextlib.suppress(asyncio.CancelledError):
                await loop.create_future()

    def check_lifespan(self, phase: str) -> None:
        """Raise PodwireError if the ``phase`` that Uvicorn has just run has failed."""
        if self._failure is not None:
            text = f"the application's {phase} failed: {self._failure}"
            raise PodwireError(text) from self._cause

    async def end_lifespan(self) -> None:
        """Cancel what remains of the lifespan, as the exit of Uvicorn's event loop does."""
        if self._lifespan_task is not None:
            self._lifespan_task.cancel()
            await asyncio.wait({self._lifespan_task})

    async def _run_request(self, scope: Message, receive: Any, send: Any) -> None:
        try:
            await self._app(scope, receive, send)
        except ClientDisconnected:
            raise
        except BaseException as error:
            if self.is_abandoned and isinstance(error, asyncio.CancelledError):
                return
            if not is_dead():
                _record(error)
                raise

    async def _run_lifespan(self, scope: Message, receive: Any, send: Any) -> None:
        async def receive_event() -> Message:
            event: Message = await receive()
            self._is_handling_event = True
            return event

        async def respond(message: Message) -> None:
            await send(message)
            self._is_handling_event = False
            if message["type"].endswith(".failed"):
                self._failure = message.get("message") or "it gave no reason"
            else:
                self._has_started = True

        self._lifespan_task = asyncio.current_task()
        assert self._lifespan_task is not None
        self._lifespan_task.set_name(LIFESPAN_TASK)
        try:
            await self._app(scope, receive_event, respond)
        except asyncio.CancelledError, SystemExit:
            raise
        except BaseException as error:
            self._cause = error
            if self._has_started and failed_assertions(error):
                _record(error)
            if self._is_handling_event and not isinstance(error, UNSUPPORTED):
                self._failure = f"{type(error).__name__}: {error}"
            raise


def _record(error: BaseException) -> None:
    if (instance := CURRENT.get()) is not None:
        instance.record(error)
