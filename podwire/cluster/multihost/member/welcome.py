"""Validates what the first machine sends, before any of it becomes a path or a socket here.

The first machine administers the cluster, but not this host: real images, host paths, published
ports, access for other users and the programs of a control plane are never taken from its
description.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.cluster.multihost.core.admission import check_machine_name
from podwire.cluster.spec.image_settings import BUILT_IN
from podwire.cluster.spec.names import check_cluster_name
from podwire.cluster.spec.node_spec import check_node_name
from podwire.cluster.spec.plan import FIRST_RANGE, LAST_RANGE
from podwire.cluster.spec.request import Record
from podwire.cluster.spec.roster import Roster
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, parse_address, parse_ip
from podwire.emulator.net.topology import Address
from podwire.etcd.core.access import NO_ACCESS

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.cluster.spec.request import Request

# It identifies a cluster: two clusters of the same name have different ones.
MACHINE_CA: Final = "machine-ca.crt"
# All that a member receives for its ``pki`` directory.
FILES: Final = frozenset(
    {MACHINE_CA, "machine.crt", "ca.crt", "kubelet.crt", "admin.crt", "admin.key", "tokens.csv"}
)


class Offer(NamedTuple):
    """A valid ``Welcome``.  ``request`` describes the cluster without nodes."""

    cluster: str
    loopback_range: int
    request: Request
    roster: Roster
    files: Mapping[str, bytes]
    # Whether the first machine allows images that are not built in.
    has_real_images: bool


def read_welcome(welcome: Mapping[str, Any], images: Mapping[str, Any]) -> Offer:
    """Validate a ``Welcome``; ``images`` are the image settings of this machine's ``join``.

    Raises UsageError.
    """
    try:
        return _read(welcome, images)
    except (UsageError, KeyError, TypeError, ValueError, AttributeError) as error:
        problem = str(error) if isinstance(error, UsageError) else repr(error)
        raise UsageError(f"the first machine sent an invalid response: {problem}") from None


def _read(welcome: Mapping[str, Any], images: Mapping[str, Any]) -> Offer:
    cluster, loopback_range = welcome["cluster"], welcome["loopback_range"]
    check_cluster_name(cluster)
    if type(loopback_range) is not int or not FIRST_RANGE <= loopback_range <= LAST_RANGE:
        raise UsageError(f"{loopback_range!r} is not a loopback range")
    files = dict(welcome["files"])
    for name, data in files.items():
        if name not in FILES or not isinstance(data, bytes):
            raise UsageError(f"unexpected file {name!r}")
    if MACHINE_CA not in files:
        raise UsageError(f"{MACHINE_CA} is missing")
    record = Record.parse(json.dumps(welcome["spec"]), cluster)
    if record is None:
        raise UsageError("the cluster's description cannot be read")
    roster = Roster.from_json(welcome["roster"])
    check_roster(roster, loopback_range)
    request = record.request
    in_file = json.loads(request.text or "{}").get("images") or {}
    is_real = {**in_file, **(request.images or {})}.get("source", BUILT_IN) != BUILT_IN
    return Offer(cluster, loopback_range, _confined(request, images), roster, files, is_real)


def _confined(request: Request, images: Mapping[str, Any]) -> Request:
    """Remove all settings that concern the host."""
    document = json.loads(request.text or "{}")
    for field in ("open", "nodes", "clients", "kubernetes"):
        document.pop(field, None)
    if "ip" in (etcd := document.pop("etcd", None) or {}):
        document["etcd"] = {"ip": etcd["ip"]}
    return request._replace(
        text=json.dumps(document, ensure_ascii=False),
        nodes=0,
        clients=0,
        changed_nodes=(),
        etcd_endpoints=(),
        etcd_access=NO_ACCESS,
        is_open=None,
        kubernetes=None,
        images={**(request.images or {}), "source": BUILT_IN, "hostPaths": [], **images},
    )


def check_roster(roster: Roster, loopback_range: int) -> None:
    """Raise UsageError unless all names are safe in paths and all hosts are in the range."""
    if not roster.members or type(roster.revision) is not int:
        raise UsageError("the roster is incomplete")
    for member in roster.members:
        check_machine_name(member.name)
        for node in member.nodes:
            check_node_name(node.name, f"machine {member.name}")
            parse_ip(node.ip)
            if node.ip6:
                _ = Address.parse(node.ip6).subnet, parse_address(node.gateway6)
            is_address = format_ip(parse_ip(node.host)) == node.host
            if not (is_address and node.host.startswith(f"127.{loopback_range}.")):
                raise UsageError(f"{node.name}: {node.host!r} is outside the loopback range")
