"""Reads ``clients`` and chooses the clients' addresses."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.spec.fields import TOP, Fields

if TYPE_CHECKING:
    from collections.abc import Collection

    from podwire.emulator.net.addr import Prefix

# A client is a process like a node; one can open thousands of connections.
MAX_CLIENTS: Final = 100
FIRST_OFFSET: Final = 10


def read_client_count(top: Fields, override: int | None) -> int:
    """Read ``clients``; ``override`` replaces the file's value."""
    count = top.number("clients", 0, 0, MAX_CLIENTS)
    return (
        count if override is None else read_client_count(Fields({"clients": override}, TOP), None)
    )


def client_addresses(
    count: int, network: Prefix, taken: Collection[int], pool: Prefix | None
) -> list[int]:
    """Return free addresses from FIRST_OFFSET on, then below it; raises UsageError."""
    hosts = range(network.network + 1, network.broadcast)
    ordered = itertools.chain(hosts[FIRST_OFFSET - 1 :], hosts[: FIRST_OFFSET - 1])
    free = (ip for ip in ordered if ip not in taken and not (pool and ip in pool))
    found = [*itertools.islice(free, count)]
    if len(found) < count:
        raise UsageError(
            f"clients: nodeNetwork.cidr {network} has only {len(found)} free addresses for "
            f"{count} clients; use a shorter prefix"
        )
    return found
