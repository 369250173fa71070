"""Stops a running cluster through its supervisor, even one that is starting or stuck."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.other_version import request_shutdown
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.host.watched_process import WatchedProcess, is_suspended

if TYPE_CHECKING:
    from podwire.cluster.state.directory import ClusterDirectory

# Nodes, control plane and etcd end one after the other; each group has some time before SIGKILL.
DOWN_TIMEOUT_S: Final = 30.0
POLL_S: Final = 0.01
# The longest wait for an exiting supervisor before its state is checked again.
ENDING_POLL_S: Final = 0.5
# A supervisor responds in milliseconds.  It is killed if no request succeeds in STUCK_AFTER_S.
RESPONSE_TIMEOUT_S: Final = 1.0
STUCK_AFTER_S: Final = 3.0


async def begin_to_stop(directory: ClusterDirectory, *, keep: bool = False) -> bool:
    """Request the shutdown; ``keep`` keeps the state.  Return False if no supervisor responds."""
    with contextlib.suppress(PodwireError, TimeoutError):
        async with asyncio.timeout(RESPONSE_TIMEOUT_S):
            await request_shutdown(directory.supervisor_socket, keep=keep)
            return True
    return False


async def stop(directory: ClusterDirectory, *, keep: bool = False) -> None:
    """Stop the cluster and wait until all its processes have exited."""
    loop = asyncio.get_running_loop()
    kill_at = loop.time() + STUCK_AFTER_S
    requested = has_ended = False
    async with asyncio.timeout(DOWN_TIMEOUT_S):
        while directory.is_running():
            holder = directory.holder()
            if holder is not None and is_suspended(holder):
                os.kill(holder, signal.SIGCONT)
            if not requested:
                # A supervisor that is starting does not listen yet; one that is ending, no more.
                requested = await begin_to_stop(directory, keep=keep)
            is_stuck = not requested and directory.supervisor_socket.exists()
            if is_stuck and holder is not None and loop.time() > kill_at:
                # The other processes notice it and end by themselves.
                os.kill(holder, signal.SIGKILL)
            if requested and holder is not None and not has_ended:
                has_ended = await _until_ended(holder)
            else:
                await asyncio.sleep(POLL_S)


async def _until_ended(pid: int) -> bool:
    """Wait up to ENDING_POLL_S for a process to exit; True if it may have exited."""
    process, loop, ended = WatchedProcess(pid), asyncio.get_running_loop(), asyncio.Event()
    descriptors = process.descriptors()  # none where the OS does not list them
    try:
        for descriptor in descriptors:
            loop.add_reader(descriptor, ended.set)
        if descriptors:
            await wait_for_event(ended, ENDING_POLL_S)
    finally:
        for descriptor in descriptors:
            loop.remove_reader(descriptor)
        process.close()
    return ended.is_set() or not descriptors
