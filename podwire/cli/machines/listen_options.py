"""The options ``--listen`` and ``--machine`` of ``podwire up``."""

from __future__ import annotations

import os
import socket
import sys
from typing import TYPE_CHECKING

from podwire.cluster.multihost.core.admission import check_machine_name
from podwire.cluster.multihost.first.directory import TOKEN_VARIABLE
from podwire.cluster.multihost.link.dialer import parse_address
from podwire.cluster.multihost.link.identity import check_token
from podwire.cluster.spec.plan import loopback_is_routable
from podwire.cluster.spec.roster import DEFAULT_PORT
from podwire.cluster.state.home import cluster_directory
from podwire.cluster.state.roster_file import read_roster
from podwire.cluster.state.stored import read_record
from podwire.emulator.base.commands import in_terminal, suggest
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.real_time import require_linux
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from podwire.cluster.spec.plan import Membership
    from podwire.cluster.spec.request import Request

_ANY_ADDRESS = ("0.0.0.0", "::")


def with_listen(
    request: Request, cluster: str, listen: str, machine: str | None, *, fresh: bool
) -> Request:
    """Return the request of the first machine; raises UsageError before anything is changed."""
    require_linux("a cluster on many machines")
    if not loopback_is_routable():
        raise UsageError(
            "--listen requires a separate loopback address for each node, which this host does "
            "not provide"
        )
    try:
        host, port = parse_address(listen)
    except UsageError as error:
        raise UsageError(f"--listen: {error}") from None
    if not port:
        raise UsageError("--listen: the port cannot be 0, since other machines must know it")
    if token := os.environ.get(TOKEN_VARIABLE):
        check_token(token)
    directory = cluster_directory(cluster)
    record = None if fresh else read_record(directory)
    stored = None if record is None else record.request
    if stored is not None and stored.first is not None:
        raise UsageError(
            f"this machine has joined cluster {cluster!r} at {stored.first}; choose another name, "
            f"or leave it and delete this machine's volumes with 'podwire down --name {cluster}'"
        )
    if stored is not None and stored.machine is not None:
        # A container may have another host name at each start.
        machine = stored.machine if machine is None else machine
        roster = read_roster(directory)
        if roster is not None and request.nodes not in (None, stored.nodes):
            with in_terminal(cluster):
                print(
                    "podwire: --nodes has no effect if the stored cluster resumes: its machines "
                    f"keep their nodes; use '{suggest('nodes add')}' or "
                    f"'{suggest('nodes remove')}'",
                    file=sys.stderr,
                )
    machine = socket.gethostname().lower() if machine is None else machine
    check_machine_name(machine)
    return request._replace(machine=machine, listen=join_host_port(host, port))


def how_to_join(member: Membership, name_option: str) -> str:
    """Return the instructions for other machines, without the token: output is often logged."""
    assert member.listen is not None
    host, port = member.listen
    host = socket.gethostname() if host in _ANY_ADDRESS else host
    address = join_host_port(host, port).removesuffix(f":{DEFAULT_PORT}")
    return (
        "To add a machine, get the token here and join from there:\n\n"
        f"  podwire machines token{name_option}\n"
        f"  {TOKEN_VARIABLE}=<token> podwire machines join {address} --nodes 2 --detach"
    )
