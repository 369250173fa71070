"""The imagined connections that ``diagnose`` follows through the machines' tables."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Exchange, Protocol


class Flow(NamedTuple):
    """A connection from the namespace of ``node`` that has the address ``source``.

    A machine chooses its own source address, as its programs would.  A ping has the port 0.
    Without ``full_size``, TCP ends after the handshake, which halves the cost.
    """

    node: str
    source: str
    address: str
    port: int
    protocol: Protocol
    full_size: bool = True


class Failure(NamedTuple):
    """A flow that does not work on some of its paths.

    ``exchanges`` has one path for each way of failing, with its steps as a probe would record them,
    and ``share`` is the part of all connections that fail.
    """

    flow: Flow
    exchanges: tuple[Exchange, ...]
    share: float
