"""The base of the typed control clients."""

from __future__ import annotations

from typing import TYPE_CHECKING, NotRequired, Self, TypedDict, cast

from podwire.emulator.base.control_methods import ServerMethod
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.host.sockets.control import ControlClient

if TYPE_CHECKING:
    from os import PathLike

    from podwire.emulator.host.control.transport import Connector


class TypedClient:
    """One connection, open inside ``async with``; calls may overlap.

    Connecting raises UsageError if no server listens.  A call raises UsageError if the server
    rejects its input, and ControlError for any other failure.
    """

    def __init__(self, address: str | PathLike[str], transport: Connector = UNIX_SOCKETS) -> None:
        self._connection = ControlClient(str(address), transport)
        self._call = self._connection.call
        self._stream = self._connection.stream

    async def __aenter__(self) -> Self:
        await self._connection.__aenter__()
        return self

    async def __aexit__(self, *exc: object) -> None:
        await self._connection.__aexit__(*exc)


class ServerStatus(TypedDict):
    """The status of the embedded etcd or of a separately started control plane.

    Each of the two servers sends only its own fields.
    """

    # etcd: why it rejects writes.
    faults: NotRequired[list[str]]
    # The control plane: the name of the pod network.
    network: NotRequired[str]


class ServerClient(TypedClient):
    """A client of the embedded etcd or of a separately started control plane."""

    async def status(self) -> ServerStatus:
        """Return the server's status."""
        return cast("ServerStatus", await self._call(ServerMethod.STATUS))
