"""Reserves a loopback range, 127.X.0.0/16, for each cluster.

A cluster claims its range by binding a UDP socket.  The claim is therefore visible to other users
and other ``PODWIRE_HOME``s, and is released when the cluster's last process exits.  Components that
are started separately share their cluster's claim.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
import socket
import time
from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.plan import (
    FIRST_RANGE,
    LAST_RANGE,
    claim_address,
    describe_range,
    loopback_is_routable,
    preferred_range,
)
from podwire.cluster.state.contents import CLAIMED, CLAIMING, RECORD, ROSTER
from podwire.cluster.state.home import home
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.descriptors import LOCK_EX, LOCK_NB, LOCK_SH, flock

if TYPE_CHECKING:
    from collections.abc import Container
    from pathlib import Path

# How long the processes of a cluster that was killed may take to end on a busy machine.
ENDING_S: Final = 5.0
PAUSE_S: Final = 0.02


def reserved_ranges(name: str) -> set[int]:
    """Return the ranges of the other stored clusters that span machines, and so cannot move."""
    found = set()
    for roster in home().glob(f"*/{ROSTER}"):
        if roster.parent.name != name:
            with contextlib.suppress(OSError, ValueError, LookupError, TypeError):
                found.add(int(json.loads(roster.with_name(RECORD).read_bytes())["block"]))
    return found


def claim_free_range(
    name: str, last: int | None = None, reserved: Container[int] = ()
) -> tuple[int, socket.socket]:
    """Claim a loopback range for a whole cluster; raises UsageError if none is free.

    The loopback range that is tried first is the cluster's last one or follows from its name, so
    that a cluster usually has the same addresses at every start.  Of the others, those in
    ``reserved`` are tried last.
    """
    if last is not None and (claim := _claim_again(last)) is not None:
        return last, claim
    count = LAST_RANGE - FIRST_RANGE + 1
    first = (last or preferred_range(name)) - FIRST_RANGE
    candidates = (FIRST_RANGE + (first + step) % count for step in range(count))
    for loopback_range in sorted(candidates, key=lambda each: each in reserved):
        claim = try_claim(loopback_range)
        if claim is not None:
            return loopback_range, claim
    _check_port()
    raise UsageError(f"all {count} loopback ranges are in use; take a cluster down first")


def claim_given_range(name: str, loopback_range: int) -> socket.socket:
    """Claim the range that all machines of a cluster share; raises UsageError if it is taken."""
    if (claim := _claim_again(loopback_range)) is None:
        _check_port()
        raise UsageError(
            f"{describe_range(loopback_range)}, the loopback range that all machines of cluster "
            f"{name!r} share, is in use by another cluster on this host; stop that one first"
        )
    return claim


def _claim_again(loopback_range: int) -> socket.socket | None:
    """Claim a cluster's previous range, which its old processes hold until all have exited."""
    deadline = time.monotonic() + ENDING_S
    while (claim := try_claim(loopback_range)) is None and time.monotonic() < deadline:
        time.sleep(PAUSE_S)
    return claim


def share_range(loopback_range: int, directory: Path) -> socket.socket:
    """Claim a loopback range, or share the claim of the cluster in ``directory``.

    Returns a socket that must stay open while this component uses the addresses.  Raises UsageError
    if another cluster has the loopback range.
    """
    claiming = _open(directory / CLAIMING)
    claimed = _open(directory / CLAIMED)
    try:
        flock(claiming, LOCK_EX)
        first = _is_alone(claimed)
        claim = try_claim(loopback_range, shared=not first)
        if claim is None:
            _check_port()
            raise UsageError(
                f"{describe_range(loopback_range)}, the loopback range derived from this "
                "cluster's name, is in use by another cluster, perhaps one with the same name in "
                "another PODWIRE_HOME; choose another name with --cluster, and a separate etcd "
                "with --etcd-endpoints"
            )
        # Other components can bind the address from now on.  The shared lock shows that the range
        # is claimed; this process holds it until it exits.
        claim.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        flock(claimed, LOCK_SH)
    except BaseException:
        os.close(claimed)
        raise
    finally:
        os.close(claiming)
    return claim


def _check_port() -> None:
    """Raise UsageError if another program has the port of the claims at every address."""
    if not loopback_is_routable():
        return
    # The loopback range after the last belongs to no cluster.
    claim = try_claim(LAST_RANGE + 1)
    if claim is not None:
        claim.close()
        return
    _, port = claim_address(LAST_RANGE + 1)
    raise UsageError(
        f"another program is bound to UDP port {port} on all addresses, which clusters use to "
        f"claim their loopback ranges; find it with 'ss -ulnp sport = :{port}' and stop it, or "
        "change its port"
    )


def _open(path: Path) -> int:
    return os.open(path, os.O_RDWR | os.O_CREAT, 0o600)


def _is_alone(lock: int) -> bool:
    """Take the lock exclusively; returns False if other processes share it."""
    try:
        flock(lock, LOCK_EX | LOCK_NB)
    except BlockingIOError:
        return False
    return True


def try_claim(loopback_range: int, *, shared: bool = False) -> socket.socket | None:
    """Bind the UDP socket that claims a loopback range, or return None if another cluster has it.

    Raises UsageError if loopback addresses cannot be bound.
    """
    claim = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    address = claim_address(loopback_range)
    try:
        if shared:
            claim.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        claim.bind(address)
    except OSError as error:
        claim.close()
        if error.errno != errno.EADDRINUSE:
            raise UsageError(
                f"cannot use {address[0]}: {error.strerror}; is the loopback interface up?"
            ) from None
        return None
    return claim
