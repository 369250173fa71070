"""Follows a container's state, for the owner of a program that runs outside the node."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.control_frames import OtherVersionError
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable

    from podwire.emulator.host.control.node_messages import (
        ContainerEnvironment,
        ContainerReport,
        ContainerState,
        FollowedContainer,
    )
    from podwire.emulator.host.control.transport import Connector


# How often to try to reach a node that is down.
RETRY_S: Final = 0.1
MAX_UNSENT_LOG: Final = 64 * 1024


class ContainerFollower:
    """Calls ``on_state`` for each change of a container, whatever its cause.

    The first call has the current state, and "exited" always separates two runs.  A fault waits up
    to two seconds for ``on_state`` to return.  ``address`` is the node's control address.
    """

    def __init__(
        self,
        address: str,
        connector: Connector,
        followed: FollowedContainer,
        on_state: Callable[[ContainerState], Awaitable[None]],
        on_sigterm: Callable[[], None] = lambda: None,
    ) -> None:
        # Of the current run; see ``ContainerReport``.
        self.signals = 0
        self.environment: ContainerEnvironment | None = None
        self._followed, self._on_sigterm = followed, on_sigterm
        self._address, self._connector = address, connector
        self._on_state = on_state
        self._report: ContainerReport | None = None
        self._has_existed = bool(followed["uid"])
        # The newest message of each kind that has not been sent.
        self._unsent: dict[str, dict[str, Any]] = {}
        self._has_unsent = asyncio.Event()

    def report_ready(self, is_ready: bool = True) -> None:
        """Report on the current run; a pod with the annotation OUTSIDE_PROGRAM waits for it."""
        self._send_for_run("ready", is_ready)

    def report_exit(self, code: int) -> None:
        """End the current run of the container with the exit code of the program."""
        self._send_for_run("exit_code", code)

    def write_log(self, text: str) -> None:
        """Append to the log of the current run; beyond MAX_UNSENT_LOG the oldest text is lost."""
        unsent = self._unsent.get("log", {}).get("log", "")
        self._send_for_run("log", (unsent + text)[-MAX_UNSENT_LOG:])

    def _send_for_run(self, kind: str, value: int | str) -> None:
        if self._report is not None and self._report["container"]:
            self._unsent[kind] = {"container": self._report["container"], kind: value}
            self._has_unsent.set()

    async def _feed(self) -> AsyncGenerator[dict[str, Any]]:
        while True:
            while self._unsent:
                yield self._unsent.pop(next(iter(self._unsent)))
            self._has_unsent.clear()
            await self._has_unsent.wait()

    async def run(self) -> None:
        """Follow until the pod is deleted; raises OtherVersionError or ``on_state``'s error."""
        async with contextlib.aclosing(self._reports()) as reports:
            async for report in reports:
                before = self._report
                if before and report["container"] not in ("", before["container"]):
                    await self._change({"state": "exited", "container": "", "signals": 0})
                self.environment = report.pop("environment", self.environment)
                await self._change(report)
                self._has_existed |= bool(report["container"])
                self._unsent["acknowledged"] = {"acknowledged": report}
                self._has_unsent.set()

    async def _change(self, report: ContainerReport) -> None:
        before, self._report = self._report, report
        if before is None or any(before[key] != report[key] for key in ("state", "container")):
            await self._on_state(report["state"])
        known, self.signals = self.signals, report["signals"]
        if self.signals > known:
            self._on_sigterm()

    async def _reports(self) -> AsyncGenerator[ContainerReport]:
        while True:
            try:
                async with (
                    NodeClient(self._address, self._connector) as node,
                    contextlib.aclosing(
                        node.follow_container(self._followed, self._has_existed, self._feed())
                    ) as reports,
                ):
                    async for report in reports:
                        yield report
                return
            except OtherVersionError:
                raise
            except PodwireError, OSError:
                yield {"state": "exited", "container": "", "signals": 0}
            await asyncio.sleep(RETRY_S)
