"""Reads the journal of a machine's changes: ``NodeHistory.changes``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.kubelet.docker.runtime import Runtime
from podwire.emulator.userland.shell.changes.files import FileChange
from podwire.emulator.userland.shell.changes.journal import journal_of
from podwire.emulator.userland.shell.changes.requests import supersede

if TYPE_CHECKING:
    from podwire.agents.node.services import Services
    from podwire.emulator.host.control.node_changes import NodeChange
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.userland.shell.changes.journal import Entry
    from podwire.emulator.userland.shell.context import Files


def changes_of(kernel: Kernel, services: Services) -> list[NodeChange]:
    """Return the records, oldest first, each with the pod that it concerns."""
    workers = services.kubelet.workers if services.kubelet else {}
    pods = {each.sandbox.netns: key for key, each in workers.items() if each.sandbox}
    journal = journal_of(kernel)
    owners = {}
    for entry in journal.entries:
        first = entry.differences[0]
        if isinstance(first, FileChange) and first.entrance != ():
            owners[entry], first.entrance = _container_with(first.files, services)
        elif entry.kind == "daemon" and _has_restarted(entry, services):
            supersede(entry)
    records = journal.read()
    for entry, record in records.items():
        record["pod"] = owners.get(entry) or pods.get(entry.ns.name, "")
        if entry.pid and entry.jobs is services.processes.running:
            record["is_job_running"] = entry.pid in services.processes.running
    return list(records.values())


def _has_restarted(entry: Entry, services: Services) -> bool:
    """Return whether a daemon has forgotten a request; ``systemctl`` asks systemd instead."""
    unit = services.units.get(entry.daemon)
    return unit is not None and entry.command[0] != "systemctl" and unit.since > entry.time


def _container_with(files: Files, services: Services) -> tuple[str, tuple[str, ...] | None]:
    """Return the pod of the running container with these files, and the words that enter it."""
    for found in Runtime(services.kubelet, services.config.era.kubelet).containers():
        if found.container is not None and found.container.files.shows(files):
            pod = found.worker.pod
            return f"{pod.namespace}/{pod.name}", ("nsenter", "-t", str(found.record.pid), "-m")
    return "", None
