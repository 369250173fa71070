"""The interface that stores a cluster's faults and distributes changes to its processes."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, Protocol

from podwire.agents.node.core.fault_state import faults_message
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.net.faults import pod_links

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from podwire.emulator.host.control.node_messages import FaultMessage, PodReport
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.net.faults import Fault

    Faults = tuple[Fault, ...]

# A running node responds in milliseconds.
RESPONSE_TIMEOUT_S: Final = 3.0
SEND_TIMEOUT_S: Final = 0.1


class FaultStore(Protocol):
    """The faults of links and programs; a node that starts gets them from here."""

    @property
    def connector(self) -> Connector:
        """The transport for ``receivers``."""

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

    async def send(address: str) -> list[PodReport]:
        is_connected = False
        try:
            async with (
                asyncio.timeout(SEND_TIMEOUT_S if address in silent else RESPONSE_TIMEOUT_S),
                NodeClient(address, store.connector) as client,
            ):
                is_connected = True
                return await client.set_faults(message)
        except UsageError as error:
            if is_connected:
                reason = str(error).partition(" (this process serves")[0]
                raise UsageError(
                    f"{address} rejects the faults: {reason}; if an earlier release started this "
                    "cluster, restart it with 'podwire stop' and 'podwire start'"
                ) from None
        except (PodwireError, OSError):
            pass
        return []

    responses = await asyncio.gather(*(send(each) for each in store.receivers() if each != skip))
    return [report for reports in responses for report in reports]


async def distribute(store: FaultStore, silent: Collection[str] = ()) -> None:
    """Send the stored faults to all receivers, and then the reports of all machines."""
    version, faults = store.read()
    message = faults_message(version, faults)
    has_pods = bool(pod_links(faults))
    reports = await broadcast(store, {**message, "preliminary": has_pods}, silent=silent)
    if has_pods or any(report["machine"] for report in reports):
        await broadcast(store, {**message, "reports": reports}, silent=silent)
