"""Ways in which ``podwire`` lets a process fail until it is healed.

A stopped process keeps its sockets open and answers nothing, so to others it is a machine that
hangs or has no power.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable
    from pathlib import Path

    from podwire.emulator.cluster.spec.plan import NodePlan

# Nodes answer within milliseconds; one that does not is killed all the same.
ANSWER_TIMEOUT_S: Final = 1.0


class ProcessFault(NamedTuple):
    """``text`` completes "node-1 …"; ``keeps_state``: the process goes on when it is healed."""

    text: str
    keeps_state: bool = False


PROCESS_FAULTS: Final = {
    "crash": ProcessFault("has crashed"),
    "poweroff": ProcessFault("is powered off"),
    "hang": ProcessFault("hangs", keeps_state=True),
}


# Such a process is no fault of these: it answers, but late.
SLOW: Final = "slow"


def describe_slowness(role: str, delay_s: float) -> str:
    """Say that a role is slow, and how to end it."""
    return (
        f"{role} is slow: it pauses for {delay_s:g} s at a time (podwire slow); 'podwire heal "
        f"{role}' restores it"
    )


def describe_fault(role: str, verb: str) -> str:
    """Say what is wrong with a role, and how to end it."""
    return f"{role} {PROCESS_FAULTS[verb].text} (podwire {verb}); 'podwire heal {role}' restores it"


async def begin_fault(verb: str, pid: int, control_socket: Path) -> None:
    """Let a process fail.  ``control_socket`` is a node's; other roles have none."""
    if verb == "crash":
        # A node's kernel resets its connections before it dies.
        await _call(control_socket, NodeClient.crash)
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGKILL if verb == "crash" else signal.SIGSTOP)


async def reset_connections(control_sockets: Iterable[Path], ip: int, died_at: float) -> None:
    """Have nodes reset their TCP connections with a node that died at this monotonic time."""
    await asyncio.gather(
        *(_call(path, lambda peer: peer.reset_connections(ip, died_at)) for path in control_sockets)
    )


async def introduce_node(control_sockets: Iterable[Path], node: NodePlan) -> None:
    """Report an added node to machines without a kubelet, which do not run the pod network."""
    await asyncio.gather(
        *(_call(path, lambda peer: peer.know_nodes([node.address])) for path in control_sockets)
    )


async def forget_node(control_sockets: Iterable[Path], node: NodePlan) -> None:
    """Tell nodes that one was removed, whose real address another one may get."""
    await asyncio.gather(
        *(_call(path, lambda peer: peer.forget_node(node.address)) for path in control_sockets)
    )


async def give_back(control_socket: Path) -> None:
    """Have a node that is removed give others what it owns in the pod network."""
    await _call(control_socket, NodeClient.give_back)


async def _call(control_socket: Path, call: Callable[[NodeClient], Awaitable[None]]) -> None:
    """Call a node, if it answers."""
    with contextlib.suppress(PodwireError, OSError):
        async with asyncio.timeout(ANSWER_TIMEOUT_S), NodeClient(control_socket) as client:
            await call(client)
