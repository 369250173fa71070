"""The interface that stores a cluster's faults and distributes changes to its processes."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import PurePath
from typing import TYPE_CHECKING, Final, Protocol

from podwire.agents.node_base.core.fault_state import faults_message
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.net.faults import from_json, pod_links, to_json

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Collection, Iterable, Sequence

    from podwire.emulator.host.control.node_messages import FaultMessage, PodReport
    from podwire.emulator.host.control.sharing import SharingClient
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.net.faults import Fault

    Faults = tuple[Fault, ...]

# A running node responds in milliseconds.
RESPONSE_TIMEOUT_S: Final = 3.0
SEND_TIMEOUT_S: Final = 0.1
# A supervisor may wait for the first machine, and then for each of the others.
RELAY_TIMEOUT_S: Final = 25.0


class FaultStore(Protocol):
    """The faults of links and programs; a node that starts gets them from here."""

    @property
    def connector(self) -> Connector:
        """The transport for ``receivers``."""

    @property
    def relay(self) -> str:
        """In a cluster on many machines, the control address of this machine's supervisor, or "".

        It sends messages to all machines, and ``change`` affects only this machine's copy.
        """

    def receivers(self) -> Sequence[str]:
        """Return the control addresses that serve ``set_faults``."""

    def read(self) -> tuple[float, Faults]:
        """Return a version, which never decreases, and the faults; raises PodwireError."""

    def change(self, change: Callable[[Faults], Faults]) -> None:
        """Replace the faults atomically; raises PodwireError."""


async def broadcast(
    store: FaultStore, message: FaultMessage, *, skip: str = "", silent: Collection[str] = ()
) -> list[PodReport]:
    """Send a message to all receivers but ``skip``, and return the reports that arrive in time.

    A suspended process gets the message when it resumes; no response is expected from the addresses
    in ``silent``.  Raises UsageError if a receiver rejects the message.
    """
    if store.relay:
        async with _relay(store) as relay:
            return await relay.spread_faults(message, PurePath(skip).stem)
    receivers = (each for each in store.receivers() if each != skip)
    return await send_to(receivers, store.connector, message, silent)


@contextlib.asynccontextmanager
async def _relay(store: FaultStore) -> AsyncIterator[SharingClient]:
    from podwire.emulator.host.control.sharing import SharingClient  # most clusters have none

    client = SharingClient(store.relay, store.connector)
    try:
        async with asyncio.timeout(RELAY_TIMEOUT_S), client:
            yield client
    except TimeoutError:
        raise PodwireError(f"the supervisor does not respond{client.outcome}") from None


async def change_faults(store: FaultStore, change: Callable[[Faults], Faults]) -> None:
    """Replace the faults of the whole cluster atomically; raises PodwireError.

    ``change`` is called again if another machine has changed them in the meantime.
    """
    if not store.relay:
        store.change(change)
        return
    old = store.read()[1]
    async with _relay(store) as relay:
        while True:
            edited = await relay.edit_faults([*map(to_json, old)], [*map(to_json, change(old))])
            if edited["is_changed"]:
                return
            old = from_json(edited["stored"]["faults"])


async def send_to(
    addresses: Iterable[str], connector: Connector, message: FaultMessage, silent: Collection[str]
) -> list[PodReport]:
    """Like ``broadcast``, for these receivers."""

    async def send(address: str) -> list[PodReport]:
        is_connected = False
        try:
            async with (
                asyncio.timeout(SEND_TIMEOUT_S if address in silent else RESPONSE_TIMEOUT_S),
                NodeClient(address, connector) as client,
            ):
                is_connected = True
                return await client.set_faults(message)
        except UsageError as error:
            if is_connected:
                raise UsageError(f"{address} rejects the faults: {error}") from None
        except PodwireError, OSError:
            pass
        return []

    responses = await asyncio.gather(*map(send, addresses))
    return [report for reports in responses for report in reports]


async def distribute(store: FaultStore, silent: Collection[str] = ()) -> None:
    """Send the stored faults to all receivers, and then the reports of all machines."""
    version, faults = store.read()
    message = faults_message(version, faults)
    has_pods = bool(pod_links(faults))
    reports = await broadcast(store, {**message, "preliminary": has_pods}, silent=silent)
    if has_pods or any(report["machine"] or report["members"] for report in reports):
        await broadcast(store, {**message, "reports": reports}, silent=silent)
