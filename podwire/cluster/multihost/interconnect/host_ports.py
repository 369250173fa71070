"""Reports to all machines which ports each node has opened for programs on the host.

A node lists them in a file (``agents/node_base/port_list.py``), which outlives a restart of the
interconnect.  Each interconnect sends its nodes' lists to the first machine, which passes them on.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.node_base.port_list import KEYS, PORTS
from podwire.cluster.multihost.interconnect.core.services import parse_ports

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from podwire.cluster.multihost.interconnect.core.directory import Directory
    from podwire.cluster.multihost.interconnect.core.services import HostPorts, Keys
    from podwire.cluster.multihost.interconnect.mesh import Mesh
    from podwire.cluster.multihost.link.link import Link


POLL_S: Final = 0.25


class HostPortExchange:
    """Keeps ``Directory.host_ports`` up to date, and calls ``on_change`` with another machine."""

    def __init__(
        self, mesh: Mesh, directory: Directory, lists: Path, on_change: Callable[[str], None]
    ) -> None:
        self._mesh = mesh
        self._directory = directory
        self._lists = lists
        self._on_change = on_change
        # Called with the TCP MD5 keys of this machine's nodes, which are not exchanged.
        self.on_keys: Callable[[Keys], None] = lambda keys: None

    async def run(self) -> None:
        """Follow the lists of this machine's nodes until cancelled."""
        seen = [0, 0]
        while True:
            changed_at = 0
            with contextlib.suppress(OSError):
                changed_at = self._lists.stat().st_mtime_ns
            # File times are coarse: a second reading finds what was written in the same tick.
            if seen != [changed_at] * 2:
                seen = [seen[1], changed_at]
                self._set(self._mesh.name, self._read(PORTS, parse_ports))
                self.on_keys(self._read(KEYS, dict))
            await asyncio.sleep(POLL_S)

    def _read[T](self, suffix: str, parse: Callable[[Any], T]) -> dict[str, T]:
        found = {}
        for path in self._lists.glob(f"*{suffix}"):
            with contextlib.suppress(OSError, ValueError, TypeError):
                found[path.stem] = parse(json.loads(path.read_bytes()))
        return found

    def greet(self, link: Link) -> None:
        """Send what a newly linked machine must know."""
        own, known = self._mesh.name, self._directory.host_ports
        if self._mesh.is_first:
            for machine, ports in known.items():
                link.send_note({"machine": machine, "ports": ports})
        elif link.peer == self._directory.roster.first.name:
            link.send_note({"machine": own, "ports": known.get(own, {})})

    def take(self, link: Link, note: dict[str, Any]) -> None:
        """Apply a note; raises KeyError, TypeError or ValueError if it is malformed."""
        machine = note["machine"]
        if machine != link.peer and link.peer != self._directory.roster.first.name:
            raise ValueError(f"machine {link.peer} reported the ports of another machine")
        if machine != self._mesh.name:
            self._set(machine, {at: parse_ports(each) for at, each in dict(note["ports"]).items()})

    def _set(self, machine: str, ports: HostPorts) -> None:
        mesh = self._mesh
        if ports == self._directory.host_ports.get(machine, {}):
            return
        self._directory.set_host_ports(machine, ports)
        if mesh.is_first:
            mesh.broadcast({"machine": machine, "ports": ports})
        elif machine == mesh.name and mesh.first is not None and mesh.first.link is not None:
            self.greet(mesh.first.link)
        if machine != mesh.name:
            self._on_change(machine)
