"""Joins a cluster: asks the first machine about it, applies, and fills the cluster's directory.

The inquiry changes nothing on either machine.  The application follows only when this machine has
the cluster's name and loopback range to itself.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.cluster.multihost.link.dialer import enroll, parse_address
from podwire.cluster.multihost.link.greeting import greeting
from podwire.cluster.multihost.link.identity import check_clock
from podwire.cluster.multihost.member.welcome import FILES, MACHINE_CA, read_welcome
from podwire.cluster.spec.request import Record
from podwire.cluster.spec.roster import DEFAULT_PORT
from podwire.cluster.state.contents import PKI, own_entries
from podwire.cluster.state.roster_file import plan_of, read_roster, write_roster
from podwire.cluster.state.stored import (
    has_state,
    holds_user_data,
    move_aside,
    read_record,
    write_record,
)
from podwire.cluster.supervisor.membership import delete_files
from podwire.emulator.base.backoff import Backoff, BackoffPolicy
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from pathlib import Path

    from podwire.cluster.multihost.core.messages import Application
    from podwire.cluster.multihost.member.welcome import Offer
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.spec.request import Request
    from podwire.cluster.spec.roster import Roster
    from podwire.cluster.state.directory import ClusterDirectory

RETRY: Final = BackoffPolicy(0.1, 2.0)


class Applicant(NamedTuple):
    """The options of ``podwire machines join``."""

    first: tuple[str, int]
    token: str
    machine: str
    nodes: int | None
    images: Mapping[str, Any]
    # Called with each new reason for waiting.
    on_waiting: Callable[[str], None]


def inquire(applicant: Applicant) -> Offer:
    """Wait for the first machine, and return its description of the cluster; raises UsageError."""
    inquiry: Application = {
        **greeting(),
        "machine": applicant.machine,
        "nodes": applicant.nodes,
        "port": 0,
        "request": b"",
        "kubelet_request": b"",
    }
    offer = asyncio.run(_send(applicant, inquiry))
    check_clock(offer.files[MACHINE_CA])
    return offer


async def _send(applicant: Applicant, application: Application) -> Offer:
    backoff, reasons = Backoff(RETRY), set[str]()
    while True:
        try:
            welcome = await enroll(applicant.first, applicant.token, application)
        except OSError as error:
            if (reason := _describe(error)) not in reasons:
                reasons.add(reason)
                applicant.on_waiting(reason)
            await asyncio.sleep(backoff.next_delay_s())
        else:
            return read_welcome(welcome, applicant.images)


def _describe(error: OSError) -> str:
    if isinstance(error, ConnectionRefusedError):
        return "connection refused"
    return error.strerror or str(error) or type(error).__name__


def open_directory(
    directory: ClusterDirectory, applicant: Applicant, offer: Offer
) -> tuple[bool, str]:
    """Lock and prepare the directory, and claim the loopback range.

    Returns whether it holds this machine's earlier part of the cluster, and a notice for the user.
    Raises UsageError, and changes nothing, if another cluster has the name or the range.
    """
    name, path = offer.cluster, directory.path
    if directory.is_running():
        raise UsageError(
            f"a cluster called {name!r} is already running here; to join from this host, end it "
            f"with 'podwire down --name {name}' or set PODWIRE_HOME elsewhere"
        )
    directory.lock()
    record = read_record(path)
    stored = None if record is None or record.request.first is None else record.request
    is_same = stored is not None and _stored_ca(path) == offer.files[MACHINE_CA]
    is_taken = has_state(path) or holds_user_data(path) or (path / PKI / "ca.key").exists()
    # The first machine was taken down or lost its disk, and started a new cluster.
    is_obsolete = stored is not None and stored.first == join_host_port(*applicant.first)
    if is_taken and not (is_same or is_obsolete):
        raise UsageError(
            f"another cluster called {name!r} is stored in {path} and was not changed; remove it "
            f"with 'podwire down --name {name}', or set PODWIRE_HOME elsewhere"
        )
    if is_same and stored is not None and stored.machine != applicant.machine:
        raise UsageError(
            f"this host has joined cluster {name!r} as {stored.machine!r}; use --machine "
            f"{stored.machine}, or remove its files with 'podwire down --name {name}'"
        )
    directory.claim_shared_range(offer.loopback_range)
    names = _socket_names(offer.roster, applicant.machine)
    if is_same:
        directory.reopen(names)
        return True, ""
    notice = ""
    if is_taken:
        aside = move_aside(directory)
        notice = (
            f"The first machine runs a new cluster {name!r}. This machine's part of the old one "
            f"was renamed; 'podwire down --name {aside}' removes it."
        )
    directory.make(names)
    return False, notice


def release_directory(directory: ClusterDirectory) -> None:
    """Undo a failed ``open_directory``."""
    if own_entries(directory.path):
        directory.leave()
    else:
        directory.remove()


def _stored_ca(directory: Path) -> bytes:
    with contextlib.suppress(OSError):
        return (directory / PKI / MACHINE_CA).read_bytes()
    return b""


def _socket_names(roster: Roster, machine: str) -> list[str]:
    machines = (f"machines/{name}" for name in (machine, *roster.by_name))
    return ["controlplane", *machines, *roster.by_node]


def apply(directory: ClusterDirectory, applicant: Applicant, offer: Offer) -> ClusterPlan:
    """Get this machine's nodes and certificates, and store them; raises UsageError or OSError."""
    from podwire.cluster.multihost.link.enrollment import make_application

    path, pki = directory.path, directory.path / PKI
    listen = _listen_address(applicant.first)
    port = 0 if listen is None else listen[1]
    application = make_application(pki, applicant.machine, applicant.nodes, port)
    welcome = asyncio.run(_send(applicant, application))
    if welcome.files[MACHINE_CA] != offer.files[MACHINE_CA]:
        raise UsageError("the first machine started another cluster meanwhile; join again")
    member = welcome.roster.by_name.get(applicant.machine)
    if member is None or welcome.files.keys() != FILES:
        raise UsageError("the first machine sent an incomplete response")
    request = welcome.request._replace(
        name=offer.cluster,
        nodes=len(member.nodes),
        machine=applicant.machine,
        first=join_host_port(*applicant.first),
        listen=None if listen is None else join_host_port(*listen),
    )
    plan = _plan(request, directory, offer.loopback_range, welcome.roster)
    delete_former_nodes(path, applicant.machine, read_roster(path), welcome.roster)
    for name, data in welcome.files.items():
        replace_file(pki / name, data)
    write_record(path, Record(request, offer.loopback_range))
    write_roster(path, welcome.roster)
    return plan


def delete_former_nodes(directory: Path, machine: str, old: Roster | None, new: Roster) -> None:
    """Delete the files of nodes that were removed, and whose names new nodes have, while away."""
    before = None if old is None else old.by_name.get(machine)
    now = {node.name: node.ip for node in new.by_name[machine].nodes}
    for node in () if before is None else before.nodes:
        if now.get(node.name, node.ip) != node.ip:
            delete_files(directory / "nodes" / node.name, ())


def resume(directory: ClusterDirectory, request: Request) -> ClusterPlan:
    """``launch.prepare`` for ``podwire start`` on a member; raises UsageError."""
    record, roster = read_record(directory.path), read_roster(directory.path)
    if record is None or roster is None:
        raise UsageError(f"{directory.path} is incomplete; run 'podwire machines join' again")
    check_clock(_stored_ca(directory.path))
    directory.claim_shared_range(record.loopback_range)
    if request.listen is not None and _bind(parse_address(request.listen)) is None:
        request = request._replace(listen=None)  # the host has another address now
    return _plan(request, directory, record.loopback_range, roster)


def _plan(
    request: Request, directory: ClusterDirectory, loopback_range: int, roster: Roster
) -> ClusterPlan:
    # The request only counts this machine's nodes; the roster describes them.
    spec = replace(request.spec(), nodes=())
    return plan_of(request, spec, directory.path, loopback_range, directory.sockets, roster)


def _listen_address(first: tuple[str, int]) -> tuple[str, int] | None:
    """Choose where to accept direct links: at the address with which the first machine is reached.

    Returns None behind a forwarder on this host, such as ``kubectl port-forward``.
    """
    with contextlib.suppress(OSError):
        family, kind, _, _, address = socket.getaddrinfo(*first, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind) as probe:
            probe.connect(address)  # selects a route, and sends nothing
            host = probe.getsockname()[0]
        if not (host.startswith("127.") or host == "::1"):
            return _bind((host, DEFAULT_PORT)) or _bind((host, 0))
    return None


def _bind(address: tuple[str, int]) -> tuple[str, int] | None:
    """Return the address, with the chosen port for 0, if a server can listen there."""
    family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
    with contextlib.suppress(OSError), socket.socket(family) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        probe.bind(address)
        return address[0], probe.getsockname()[1]
    return None
