"""Keeps the start record of this process current; see ``cluster/state/start_records.py``."""

from __future__ import annotations

import contextlib
import errno
import logging
import os
import socket
import threading
import time
from typing import TYPE_CHECKING, Any, Final

from podwire.cli.components.host_identity import address_towards
from podwire.cli.components.launch import has_option, names_at, own_container, own_launch
from podwire.cluster.client.edits import FILES_FIELD
from podwire.cluster.client.outages import FROZEN_AFTER_S, lost_address
from podwire.cluster.state.start_records import (
    HEARTBEAT_S,
    Container,
    StartRecord,
    Terminal,
    all_records,
)
from podwire.emulator.base.version import VERSION
from podwire.emulator.host.control.supervisor_messages import describe_outage
from podwire.emulator.host.watched_process import identity

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.cluster.state.start_records import AddressState, Phase, RecordFiles
    from podwire.emulator.host.control.supervisor_messages import Edit

# The fields of a status that remain true while the component does not respond.
LASTING_FIELDS: Final = (
    *("node_name", "ip", "ip6", "underlay", "machine"),
    *("network", "etcd_endpoints", "topology", "ip_family", "primary_family"),
    *("pod_cidr", "service_cidr", "pod_cidr6", "service_cidr6", "node_port_range"),
)


class Recorder:
    """Writes a component's record and heartbeat until ``close``; raises OSError if it cannot."""

    def __init__(self, name: str, arguments: Sequence[str], files: RecordFiles) -> None:
        self._name = name
        self._files = files
        self._heartbeat = files.lock()
        self._writing = threading.Lock()
        self._closed = threading.Event()
        self._record = StartRecord(
            own_launch(arguments),
            os.getpid(),
            identity(os.getpid()),
            is_address_fixed=arguments[0] != "node" or has_option(arguments, "--underlay"),
            version=VERSION,
        )
        # The command of the previous start, until this one is known to work.
        self._working_launch: Terminal | None = None
        if earlier := files.read():
            self._continue_from(earlier)
        self._update()
        threading.Thread(target=self._beat, name="heartbeat", daemon=True).start()

    def _continue_from(self, earlier: StartRecord) -> None:
        status = {key: value for key, value in earlier.status.items() if key != FILES_FIELD}
        record = self._record._replace(status=status, resumed_at=time.time())
        if _is_same_container(record.launch, earlier.launch):
            record = record._replace(launch=earlier.launch, address=earlier.address)
        elif isinstance(record.launch, Terminal) and isinstance(earlier.launch, Terminal):
            self._working_launch = earlier.launch
        self._record = record

    def remember(self, status: Mapping[str, Any]) -> None:
        """Store the component's status, and watch the host address in it."""
        if status["ready"]:
            self._working_launch = None
        # The address of --server can be a hostname, or that of a proxy.
        address = status["underlay"] if _is_own(status["underlay"]) else self._record.address
        lasting = {key: status[key] for key in LASTING_FIELDS if key in status}
        if FILES_FIELD in self._record.status:
            lasting[FILES_FIELD] = self._record.status[FILES_FIELD]
        self._update(status=lasting, address=address)

    def remember_files(self, files: Mapping[str, Edit | None]) -> None:
        """Store the files that the component started from, with their edits."""
        self._update(status={**self._record.status, FILES_FIELD: files})

    def close(self, phase: Phase) -> None:
        """Record why the component ends, and release the lock."""
        if phase == "failed" and self._working_launch is not None:
            self._update(launch=self._working_launch)
        self._update(phase=phase)
        with self._writing:
            self._closed.set()
            os.close(self._heartbeat)

    def _update(self, **fields: Any) -> None:
        # A full disk or a removed directory must not stop the component here.
        with self._writing, contextlib.suppress(OSError):
            self._record = self._record._replace(**fields)
            if not self._closed.is_set():
                self._files.write(self._record)

    def _beat(self) -> None:
        """Run in a thread, which continues while the event loop is busy or blocked by a fault."""
        last_beat = time.monotonic()
        while not self._closed.wait(HEARTBEAT_S):
            with self._writing, contextlib.suppress(OSError):
                if not self._closed.is_set():
                    os.utime(self._heartbeat)
            if time.monotonic() - last_beat > FROZEN_AFTER_S:
                self._update(resumed_at=time.time())
            last_beat = time.monotonic()
            if self._record.address:
                self._check_address(self._record)

    def _check_address(self, record: StartRecord) -> None:
        state, launch = _address_state(record), record.launch
        if state == "present" and isinstance(launch, Container) and not launch.first_address:
            name, network = names_at(record.address)
            named = launch._replace(name=name, network=network, first_address=record.address)
            self._update(launch=named)
        if state != record.address_state:
            self._update(address_state=state, resumed_at=time.time())
            if outage := lost_address(self._name, self._record):
                logging.getLogger(self._name).warning("%s", describe_outage(self._name, outage))


def wait_for_network(arguments: Sequence[str]) -> None:
    """Block while this container lacks the network that it had, and report that in its record.

    The component would exit, and then look as if starting it could help.
    """
    container = own_container(arguments[0])
    if container is None:
        return
    for files in all_records():
        record = files.read()
        if record is None or not _is_same_container(container, record.launch):
            continue
        if _is_disconnected(record):
            name = "etcd" if arguments[0] == "etcd" else files.switch.name
            recorder = Recorder(name, arguments, files)
            while _is_disconnected(record):
                time.sleep(HEARTBEAT_S)
            recorder.close("restarting")


def _is_same_container(one: Terminal | Container, other: Terminal | Container) -> bool:
    return isinstance(one, Container) and isinstance(other, Container) and "" != one.id == other.id


def _is_disconnected(record: StartRecord) -> bool:
    if not record.address or _is_own(record.address):
        return False
    return record.is_address_fixed or _address_state(record) == "lost"


def _address_state(record: StartRecord) -> AddressState:
    if _is_own(record.address):
        return "present"
    try:
        source = address_towards(record.address)
    except OSError:
        return "lost"
    network = record.launch.network if isinstance(record.launch, Container) else ""
    if source and network and names_at(source)[1] != network:
        return "lost"  # the route leads through another network of the container
    return "moved"


def _is_own(address: str) -> bool:
    """Return whether a string is an IPv4 address of this host or container."""
    try:
        socket.inet_pton(socket.AF_INET, address)
    except OSError:
        return False
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.bind((address, 0))
    except OSError as error:
        return error.errno != errno.EADDRNOTAVAIL
    return True
