"""Stores the addresses of separately started nodes in the cluster's directory, by node name."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import time
from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.node_addresses import KnownNodes, StoredNode
from podwire.cluster.spec.node_spec import check_node_name
from podwire.cluster.state.contents import ADDRESSES
from podwire.cluster.state.directory import report_unwritable
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.descriptors import LOCK_EX, LOCK_NB, flock
from podwire.emulator.base.files.replace_file import flush_to_disk, replace_file
from podwire.emulator.net.addr import format_ip, parse_address, parse_ip

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator, Mapping
    from pathlib import Path

# A starting node holds the lock for milliseconds, unless it is suspended.
LOCK_TIMEOUT_S: Final = 60.0
LOCK_POLL_S: Final = 0.02


class NodeRegistry:
    """The stored addresses.  A running node holds a lock on its name, until ``close``."""

    def __init__(self, directory: Path) -> None:
        self._folder = directory / ADDRESSES
        self._path = self._folder / "nodes.json"
        self._held = contextlib.ExitStack()
        # The last valid content of the file, and what it means.
        self._content = b"{}"
        self._nodes: Mapping[str, StoredNode] = {}

    def read(self) -> Mapping[str, StoredNode]:
        """Return the nodes in the order of their last starts; raise UsageError if unreadable."""
        try:
            content = self._path.read_bytes()
            if content != self._content:
                self._nodes, self._content = _parse(content), content
        except FileNotFoundError:
            return {}
        except (OSError, ValueError, TypeError, KeyError, AttributeError, UsageError) as error:
            raise UsageError(
                f"{self._path}: cannot be read ({error}); remove it and restart the nodes, which "
                "then recover their addresses from the cluster"
            ) from None
        return self._nodes

    def latest(self) -> Mapping[str, StoredNode]:
        """Like ``read``, but return the last valid content if the file has become unreadable."""
        with contextlib.suppress(UsageError):
            self.read()
        return self._nodes

    @contextlib.asynccontextmanager
    async def registering(self, name: str) -> AsyncIterator[KnownNodes]:
        """Lock the registry for ``write``; raise UsageError if a node of this name is running."""
        with report_unwritable(self._folder):
            self._folder.mkdir(mode=0o700, exist_ok=True)
            with _opened(self._folder / "lock") as lock:
                await self._lock(lock)
                if not _try_lock(self._held.enter_context(_opened(self._lock_of(name)))):
                    raise UsageError(
                        f"node {name} is already running; stop it first, or give this one "
                        "another name with --name"
                    )
                stored = self.read()
                yield KnownNodes(stored, set(filter(self._is_running, stored.keys() - {name})))

    def write(self, nodes: Mapping[str, StoredNode]) -> None:
        """Replace the stored nodes, within ``registering``."""
        for name in self._nodes.keys() - nodes.keys():
            self._lock_of(name).unlink(missing_ok=True)
        replace_file(self._path, _emit(nodes))
        flush_to_disk(self._path)

    def close(self) -> None:
        """Release the node's name."""
        self._held.close()

    async def _lock(self, descriptor: int) -> None:
        deadline = time.monotonic() + LOCK_TIMEOUT_S
        while not _try_lock(descriptor):
            if time.monotonic() >= deadline:
                raise UsageError(
                    f"{self._folder}: locked for {LOCK_TIMEOUT_S:g} s by another starting node; "
                    "resume or stop the node that is suspended or paused"
                )
            await asyncio.sleep(LOCK_POLL_S)

    def _lock_of(self, name: str) -> Path:
        return self._folder / f"{name}.running"

    def _is_running(self, name: str) -> bool:
        with _opened(self._lock_of(name)) as lock:
            return not _try_lock(lock)


@contextlib.contextmanager
def _opened(path: Path) -> Iterator[int]:
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _try_lock(descriptor: int) -> bool:
    try:
        flock(descriptor, LOCK_EX | LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _emit(nodes: Mapping[str, StoredNode]) -> bytes:
    document = {
        name: node._asdict()
        | {"ip": format_ip(node.ip), "ip6": format_ip(node.ip6) if node.ip6 else ""}
        for name, node in nodes.items()
    }
    return json.dumps(document, indent=2).encode() + b"\n"


def _parse(content: bytes) -> dict[str, StoredNode]:
    nodes = {}
    for name, fields in json.loads(content).items():
        check_node_name(name, "name")
        nodes[name] = StoredNode(
            parse_ip(fields["ip"]),
            parse_address(fields["ip6"]) if fields["ip6"] else 0,
            format_ip(parse_ip(fields["host"])) if fields["host"] else "",
            int(fields["vxlan_port"]),
            int(fields["carrier_port"]),
        )
    return nodes
