"""Applies a machine's ``ProcessFault`` to its process, with signals.

A stopped process keeps its sockets open and does not respond, so to its peers it is a machine that
hangs or has no power.  A node's real programs are frozen or killed with it.
"""

from __future__ import annotations

import asyncio
import contextlib
import signal
from typing import TYPE_CHECKING, Final

from podwire.cluster.supervisor.signals import signal_component
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.host.linux import freezer
from podwire.emulator.net.faults import CRASH, HANG

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterable
    from pathlib import Path

    from podwire.cluster.spec.plan import NodePlan
    from podwire.emulator.host.control.transport import Connector

# Nodes answer within milliseconds; one that does not is killed all the same.
RESPONSE_TIMEOUT_S: Final = 1.0


async def begin_fault(kind: str, pid: int, control_socket: Path) -> frozenset[int]:
    """Let a process fail.  ``control_socket`` is a node's; other components have none.

    Returns the programs that were frozen already.  Only the node knows when they may continue.
    """
    if kind == CRASH:
        # A node's kernel resets its connections before it dies.
        await _call(control_socket, NodeClient.crash)
    # The node stops first, so that it neither sees its programs die nor sends their last packets.
    signal_component(pid, signal.SIGSTOP)
    freezer.stop_process(pid)
    with freezer.networks_of(pid) as networks:
        frozen = freezer.stopped_in(networks)
        if kind == HANG:
            freezer.freeze(networks)
        else:
            freezer.kill(networks)
    if kind == CRASH:
        signal_component(pid, signal.SIGKILL)
    return frozen


def resume(pid: int, frozen: Collection[int] = ()) -> None:
    """Continue a process that hangs, and its real programs except for the ``frozen`` ones."""
    with freezer.networks_of(pid) as networks:
        freezer.thaw(networks, keep=frozen)
    signal_component(pid, signal.SIGCONT)


def kill_with_programs(pid: int) -> None:
    """Kill a stopped process and its real programs, which cannot handle another signal."""
    with freezer.networks_of(pid) as networks:
        freezer.kill(networks)
    signal_component(pid, signal.SIGKILL)


async def reset_connections(
    control_sockets: Iterable[Path], ips: Collection[int], died_at: float
) -> None:
    """Have nodes reset their TCP connections with a node that died at this monotonic time."""

    async def reset(peer: NodeClient) -> None:
        for ip in ips:
            await peer.reset_connections(ip, died_at)

    await asyncio.gather(*(_call(path, reset) for path in control_sockets))


async def introduce_nodes(
    control_sockets: Iterable[Path], nodes: Iterable[NodePlan], transport: Connector = UNIX_SOCKETS
) -> None:
    """Report added nodes to machines that do not learn of them from the pod network."""
    addresses = [node.address for node in nodes]
    await asyncio.gather(
        *(
            _call(path, lambda peer: peer.know_nodes(addresses), transport)
            for path in control_sockets
        )
    )


async def forget_node(
    control_sockets: Iterable[Path], node: NodePlan, transport: Connector = UNIX_SOCKETS
) -> None:
    """Notify nodes that one was removed, whose real address another one may get."""
    await asyncio.gather(
        *(
            _call(path, lambda peer: peer.forget_node(node.address), transport)
            for path in control_sockets
        )
    )


async def give_back(control_socket: Path, transport: Connector = UNIX_SOCKETS) -> None:
    """Have a node release what it owns in the pod network, before it is removed."""
    await _call(control_socket, NodeClient.give_back, transport)


async def _call(
    control_socket: Path,
    call: Callable[[NodeClient], Awaitable[None]],
    transport: Connector = UNIX_SOCKETS,
) -> None:
    """Call a node, if it answers."""
    with contextlib.suppress(PodwireError, OSError):
        async with (
            asyncio.timeout(RESPONSE_TIMEOUT_S),
            NodeClient(control_socket, transport) as client,
        ):
            await call(client)
