"""The host-local plugin's data directory, in exactly the real plugin's format.

``<dataDir>/<network>/<ip>`` contains ``<containerID>\\r\\n<ifname>``, ``last_reserved_ip.N`` the
last assigned address of range set N, and ``lock`` is locked with flock for every access.  A real
host-local binary can use the same directory.  Source: containernetworking/plugins,
plugins/ipam/host-local/backend/disk.
"""

from __future__ import annotations

import contextlib
import itertools
import os
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.cni.errors import CniError
from podwire.agents.cni.ipam import Range, RangeSet, allocate, check_requested, parse_range_sets
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.descriptors import LOCK_EX, flock
from podwire.emulator.net.addr import address_or_none, format_ip, ip_version, parse_address

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping
    from pathlib import Path

_LAST_RESERVED = "last_reserved_ip."
_LINE_BREAK = "\r\n"
# Bytes of a file: a container's ID and the name of its interface take some 80.
MAX_CONTENT = 1024


class Allocation(NamedTuple):
    """One assigned address."""

    ip: int
    range: Range
    container_id: str
    ifname: str


class HostLocal:
    """The IPAM of one network on one node."""

    def __init__(self, data_dir: Path, network: str) -> None:
        self._dir = data_dir / network
        # Path takes as long as the system calls, and each pod needs dozens of them.
        self._dir_name = str(self._dir)
        # File contents, by name.  To read them all again for each new pod would take longer than
        # the rest of its address; the names are looked at again if others have changed the folder.
        self._known: dict[str, str] = {}
        # The folder's time of change when all its names were known.
        self._known_at = 0

    @contextlib.contextmanager
    def _locked(self) -> Iterator[None]:
        """Hold the directory's flock; creates the directory."""
        try:
            handle = self._open_lock()
        except OSError as error:
            raise CniError(f"{error.filename}: {error.strerror}") from None
        try:
            flock(handle, LOCK_EX)
            yield
        finally:
            os.close(handle)

    def _open_lock(self) -> int:
        lock = f"{self._dir_name}/lock"
        try:
            return os.open(lock, os.O_RDWR | os.O_CREAT, 0o600)
        except FileNotFoundError:
            self._dir.mkdir(parents=True, exist_ok=True, mode=0o755)
            return os.open(lock, os.O_RDWR | os.O_CREAT, 0o600)

    def add(
        self,
        ipam: Mapping[str, Any],
        container_id: str,
        ifname: str,
        requested: int | None = None,
        *,
        preferred: Collection[int] = (),
    ) -> tuple[Allocation, ...]:
        """Reserve an address of each range set, or none at all.

        ``requested`` is the only one that will do in its family; those of ``preferred`` are taken
        if they are free.  Raises CniError if the container has an address already or none is free.
        """
        found: list[Allocation] = []
        sets = parse_range_sets(ipam)
        with self._locked():
            for number, ranges in enumerate(sets):
                version = ranges[0].subnet.version
                is_asked = requested and (len(sets) == 1 or ip_version(requested) == version)
                wanted = requested if is_asked else None
                try:
                    found.append(
                        self._allocate(number, ranges, container_id, ifname, wanted, preferred)
                    )
                except CniError as error:
                    self._release([each.ip for each in found])
                    raise CniError(f"failed to allocate for range {number}: {error}") from None
        return tuple(found)

    def _allocate(
        self,
        number: int,
        ranges: RangeSet,
        container_id: str,
        ifname: str,
        requested: int | None,
        preferred: Collection[int],
    ) -> Allocation:
        content = container_id.strip() + _LINE_BREAK + ifname

        def reserve(ip: int) -> bool:
            return self._reserve(ip, content, last_of=number)

        for ip in self._of(container_id, ifname):
            if any(part.contains(ip) for part in ranges):
                raise CniError(
                    f"{format_ip(ip)} has been allocated to {container_id}, "
                    "duplicate allocation is not allowed",
                )
        if requested is None:
            for part, ip in itertools.product(ranges, preferred):
                if ip == part.gateway or not part.contains(ip):
                    continue
                # Else the next pods would get addresses that others had a moment ago.
                if self._reserve(ip, content, last_of=None):
                    return Allocation(ip, part, container_id, ifname)
            ip, part = allocate(ranges, self._last_reserved(number), reserve)
            return Allocation(ip, part, container_id, ifname)
        part = check_requested(ranges, requested)
        if not reserve(requested):
            text = ",".join(str(each) for each in ranges)
            raise CniError(
                f"requested IP address {format_ip(requested)} is not available in range set {text}"
            )
        return Allocation(requested, part, container_id, ifname)

    def delete(self, container_id: str, ifname: str) -> tuple[int, ...]:
        """Release and return the container's addresses; it is no error if it has none."""
        with self._locked():
            self._known.clear()  # nothing is removed that belongs to another by now
            held = tuple(self._of(container_id, ifname))
            self._release(held)
        return held

    def _release(self, ips: Collection[int]) -> None:
        for name in map(format_ip, ips):
            self._known.pop(name, None)
            with contextlib.suppress(FileNotFoundError):
                os.unlink(f"{self._dir_name}/{name}")

    def containers(self) -> tuple[str, ...]:
        """Return the IDs of all containers that have an address, sorted."""
        with self._locked():
            self._known.clear()
            contents = self._files().values()
            return tuple(sorted({content.split()[0] for content in contents if content}))

    def _files(self) -> dict[str, str]:
        """All files by name, and the contents of those of assigned addresses."""
        known, changed_at = self._known, os.stat(self._dir_name).st_mtime_ns
        if known and changed_at == self._known_at:
            return known
        names, self._known_at = set(os.listdir(self._dir_name)), changed_at
        for name in known.keys() - names:
            del known[name]
        for name in names - known.keys():
            with contextlib.suppress(OSError):
                known[name] = "" if address_or_none(name) is None else self._read(name)
        return known

    def _read(self, name: str) -> str:
        handle = os.open(f"{self._dir_name}/{name}", os.O_RDONLY)
        try:
            return os.read(handle, MAX_CONTENT).decode("utf-8", "replace").strip()
        finally:
            os.close(handle)

    def _of(self, container_id: str, ifname: str) -> list[int]:
        # The plugin of 2017 wrote only the container ID.
        ours = (container_id.strip() + _LINE_BREAK + ifname, container_id.strip())
        held = sorted(name for name, content in self._files().items() if content in ours)
        return [parse_address(name) for name in held]

    def _last_reserved(self, number: int) -> int | None:
        for name in (f"{_LAST_RESERVED}{number}", "last_reserved_ip"):
            with contextlib.suppress(OSError, UsageError):
                return parse_address(self._read(name))
        return None

    def _reserve(self, ip: int, content: str, *, last_of: int | None) -> bool:
        """Reserve an address, and record it as the last one of the range set ``last_of``."""
        text = format_ip(ip)
        path, last = f"{self._dir_name}/{text}", f"{self._dir_name}/{_LAST_RESERVED}{last_of}"
        try:
            handle = os.open(path, os.O_RDWR | os.O_EXCL | os.O_CREAT, 0o600)
        except FileExistsError:
            return False
        except OSError as error:
            raise CniError(f"{path}: {error.strerror}") from None
        try:
            os.write(handle, content.encode())
            if last_of is not None:
                _overwrite(last, text.encode())
        except OSError as error:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(path)
            raise CniError(f"{error.filename or path}: {error.strerror}") from None
        finally:
            os.close(handle)
        self._known[text] = content
        self._known_at = os.stat(self._dir_name).st_mtime_ns
        return True


def _overwrite(path: str, data: bytes) -> None:
    """Write a short file without emptying it first, after which ext4 waits for the disk."""
    handle = os.open(path, os.O_WRONLY | os.O_CREAT, 0o666)
    try:
        os.write(handle, data)
        if os.fstat(handle).st_size > len(data):
            os.ftruncate(handle, len(data))
    finally:
        os.close(handle)
