"""Finds the state of one separately started component, from its record and its sockets."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from urllib.parse import urlsplit

from podwire.cluster.client.edits import FILES_FIELD
from podwire.cluster.client.outages import ended, outage_of, refusing_etcd
from podwire.cluster.state.start_records import RecordFiles
from podwire.cluster.state.switches import ask, etcd_switches, find_etcd_switch
from podwire.emulator.base.control_frames import OtherVersionError
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.version import VERSION
from podwire.emulator.host.control.client import ServerClient
from podwire.emulator.host.control.supervisor_messages import has_exited

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from podwire.cluster.state.start_records import StartRecord
    from podwire.emulator.host.control.supervisor_messages import Outage

# The address of a stopped container neither accepts nor refuses a connection.
CONNECT_TIMEOUT_S: Final = 0.2
_DEFAULTS: Final = {
    "pid": 0,
    "ready": False,
    "restarts": 0,
    "last_exit": "",
    "fault": "",
    "pause_s": 0.0,
}


class Probed(NamedTuple):
    """A component's fields in the status document, and its record if it has one."""

    entry: dict[str, Any]
    record: StartRecord | None = None


async def probe(name: str, switch: Path, control: Path | None, timeout_s: float) -> Probed:
    """Return the state of a component; etcd has no ``control`` socket."""
    files = RecordFiles(switch)
    seen = files.observe()
    outage = outage_of(name, seen) if seen else None
    response = None
    if outage is None or outage["state"] != "frozen":
        response = await _request(switch, control, timeout_s)
        seen = files.observe()
        outage = outage_of(name, seen) if seen else None

    entry: dict[str, Any] = {"name": name, **_DEFAULTS}
    if seen:
        entry |= {**seen.record.status, "pid": 0 if has_exited(outage) else seen.record.pid}
        edits = [*filter(None, entry.pop(FILES_FIELD, {}).values())]
        if edits and seen.is_alive:
            entry["edits"] = edits
    elif not response:
        outage = _outage_without_record(name, switch)
    entry |= response or {}
    if outage:
        entry |= {"ready": False, "outage": outage}
        if has_exited(outage):
            entry["last_exit"] = outage["state"]
            if entry.get("node_name"):
                outage["node_name"] = entry["node_name"]
    return Probed(entry, seen.record if seen else None)


def _outage_without_record(name: str, switch: Path) -> Outage | None:
    """Return the outage from a stored switch; releases before 0.5.0 stored no record beside it."""
    if not switch.exists():
        return None
    return ended(name, "stopped" if switch.is_file() else "killed", None)


async def _request(switch: Path, control: Path | None, timeout_s: float) -> dict[str, Any] | None:
    """Return a component's own status; None if nothing listens."""
    state = None
    try:
        async with asyncio.timeout(timeout_s):
            state = await ask(switch)
            if control is None:
                return state and {"ready": True, **state}
            if state and (state.get("fault") or state.get("pause_s")):
                return state
            async with ServerClient(control) as client:
                return {**(state or {}), **await client.status()}
    except TimeoutError:
        return {"responding": False}
    except OtherVersionError:
        raise
    except PodwireError, OSError:
        return state


async def probe_etcd(endpoints: Sequence[str], timeout_s: float) -> Probed:
    """Return the state of etcd; only a ``podwire etcd`` with this home has a process."""
    recorded = (each for each in etcd_switches(endpoints) if RecordFiles(each).read())
    switch = find_etcd_switch(endpoints) or next(recorded, None)
    if switch is None:
        # With TLS, etcd would log a warning for each connection without a handshake.
        is_plain = all(url.startswith("http:") for url in endpoints)
        if is_plain and await _connect_to_all(endpoints) == {"refused"}:
            return Probed({"ready": False, "outage": refusing_etcd(endpoints)})
        return Probed({})

    # The other components compare versions on their control sockets, and etcd has none.
    seen = RecordFiles(switch).observe()
    if seen and seen.is_alive and seen.record.version != VERSION:
        raise OtherVersionError(seen.record.version or None)

    probed = await probe("etcd", switch, None, timeout_s)
    if has_exited(probed.entry.get("outage")) and "accepted" in await _connect_to_all(endpoints):
        # Another etcd has taken its place.
        RecordFiles(switch).remove()
        return Probed({})
    # The status shows its endpoints instead.
    probed.entry.pop("underlay", None)
    return probed


async def _connect_to_all(endpoints: Sequence[str]) -> set[str]:
    return set(await asyncio.gather(*map(_connect, endpoints)))


async def _connect(endpoint: str) -> str:
    """Open a TCP connection; return "accepted", "refused" or "unknown"."""
    url = urlsplit(endpoint)
    try:
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            _, writer = await asyncio.open_connection(url.hostname, url.port)
    except ConnectionRefusedError:
        return "refused"
    except OSError:
        return "unknown"
    with contextlib.closing(writer):
        return "accepted"
