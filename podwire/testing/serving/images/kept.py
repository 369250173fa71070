"""A host program in one container of the user's own pod, for ``run(image=…)``."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.testing.serving import host_programs
from podwire.testing.serving.host_health import KeeperRecord
from podwire.testing.serving.images.pods import not_listening

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    from podwire.cluster.client.program_pods import Pod
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork


class KeptProgram:
    """Starts and stops the keeper of one container, which does the rest."""

    def __init__(
        self,
        pod: Pod,
        argv: Sequence[str],
        options: Mapping[str, Any],
        run_log: Path,
        network: AsyncioNetwork,
        port: int | None,
    ) -> None:
        self.record = KeeperRecord(pod, run_log)
        self._pod, self._argv, self._options = pod, argv, options
        self._run_log, self._network, self._port = run_log, network, port
        self._keeping: asyncio.Task[None] | None = None
        # Why its keeper could not be started.
        self.unservable: UsageError | None = None

    def follow(self) -> None:
        """Run the program whenever the container runs."""
        self._keeping = asyncio.create_task(self._keep(), name="run.keep")

    async def _keep(self) -> None:
        try:
            async with host_programs.kept(
                self._pod, self._argv, self._run_log, restarts=False, **self._options
            ) as process:
                await host_programs.until_exit(process)
        except (OSError, TypeError, ValueError) as error:  # from the options of ``run``
            self.unservable = UsageError(f"run: {error}")
            self.record.errors.add_rejection(self.unservable)

    async def why_not_serving(self) -> str:
        """Return what a client would have to wait for, or ""."""
        self.record.refresh(is_in_block=True)
        if not self.record.is_running:
            return "is not running"
        if self._port is not None:
            try:
                _, writer = await self._network.open_connection("127.0.0.1", self._port)
            except OSError, PodwireError:
                return not_listening(self._port)
            writer.close()
        return ""

    async def until_removed(self) -> None:
        """Wait until the keeper has noticed the deletion of its pod."""
        if self._keeping is not None:
            await asyncio.wait({self._keeping})

    async def close(self) -> None:
        """Terminate the program and its keeper."""
        if self._keeping is not None:
            self._keeping.cancel()
            await asyncio.wait({self._keeping})
        self.record.refresh(is_in_block=False)
