"""The ``bridge fdb`` commands of a namespace, with iproute2's error messages."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import ZERO_MAC, ip_version
from podwire.emulator.net.stack.devices.bridge import Bridge
from podwire.emulator.net.stack.devices.fdb import MAX_REMOTES, FdbEntry
from podwire.emulator.net.stack.devices.tunnel import Vxlan
from podwire.emulator.net.stack.links import EXISTS, INVALID, NOT_SUPPORTED, check_vtep
from podwire.emulator.net.stack.records import FdbInfo

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs

NO_ENTRY: Final = "RTNETLINK answers: No such file or directory"


def fdb_replace(ns: NetNs, dev: str, mac: bytes, dst: int | None, *, exclusive: bool) -> None:
    """``bridge fdb replace|add``: of a vxlan device with ``dst``, else of a bridge port."""
    device = ns.link_table.get(dev)
    now = ns.kernel.clock()
    if isinstance(device, Vxlan):
        if dst is None:
            raise UsageError(INVALID)
        check_vtep(dst, device.version)
        fdb, entry = device.fdb, FdbEntry(mac, dst=dst, permanent=True, now=now)
    elif device.master is not None:
        fdb, entry = device.master.fdb, FdbEntry(mac, port=device, permanent=True, now=now)
    else:
        raise UsageError(NOT_SUPPORTED)
    if exclusive and mac in fdb.entries:
        raise UsageError(EXISTS)
    fdb.entries[mac] = entry
    ns.kernel.invalidate_flows()


def fdb_append(ns: NetNs, dev: str, mac: bytes, dst: int | None) -> None:
    """``bridge fdb append``: add a VTEP to the flood list of a zero or multicast address."""
    device = ns.link_table.get(dev)
    entry = device.fdb.entries.get(mac) if isinstance(device, Vxlan) else None
    if entry is None or dst is None:
        fdb_replace(ns, dev, mac, dst, exclusive=False)
    elif (mac == ZERO_MAC or mac[0] & 1) and dst != entry.dst and dst not in entry.more:
        check_vtep(dst, ip_version(entry.dst))
        if len(entry.more) + 1 >= MAX_REMOTES:
            raise UsageError("RTNETLINK answers: No buffer space available")
        entry.more += (dst,)
        ns.kernel.invalidate_flows()


def fdb_del(ns: NetNs, dev: str, mac: bytes, dst: int | None = None) -> None:
    """``bridge fdb del``; with ``dst`` only that VTEP of the entry."""
    device = ns.link_table.get(dev)
    fdb = device.fdb if isinstance(device, Vxlan) else None
    if fdb is None and device.master is not None:
        fdb = device.master.fdb
    if fdb is None or mac not in fdb.entries:
        raise UsageError(NO_ENTRY)
    entry = fdb.entries[mac]
    kept = [each for each in (entry.dst, *entry.more) if dst not in (None, each)]
    if kept:
        entry.dst, entry.more = kept[0], tuple(kept[1:])
    else:
        del fdb.entries[mac]
    ns.kernel.invalidate_flows()


def fdb_dump(ns: NetNs) -> tuple[FdbInfo, ...]:
    """Every entry, by device index and MAC."""
    now = ns.kernel.clock()
    rows: list[tuple[int, FdbInfo]] = []
    for device in ns.link_table.sorted():
        if isinstance(device, Vxlan):
            rows += [
                (
                    device.index,
                    FdbInfo(
                        *(e.mac, device.name, dst, "", e.permanent, True),
                        age_s=now - e.updated_at,
                    ),
                )
                for e in device.fdb.entries.values()
                for dst in (e.dst, *e.more)
            ]
        elif isinstance(device, Bridge):
            rows += [
                (
                    e.port.index,
                    FdbInfo(
                        *(e.mac, e.port.name, None, device.name, e.permanent, False),
                        static=e.static,
                        age_s=now - e.updated_at,
                    ),
                )
                for e in device.fdb.entries.values()
                if e.port is not None
            ]
    rows.sort(key=lambda row: (row[0], row[1].mac))
    return tuple(info for _, info in rows)
