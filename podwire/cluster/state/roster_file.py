"""Derives a machine's plan from the roster, and stores the roster in the cluster's directory."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from podwire.cluster.spec.node_spec import NodeSpec
from podwire.cluster.spec.plan import (
    Membership,
    NodePlan,
    make_plan,
)
from podwire.cluster.spec.request import Record, Request
from podwire.cluster.spec.roster import MACHINE_LABEL, Roster
from podwire.cluster.spec.zones import ZONE_LABEL
from podwire.cluster.state.contents import ROSTER
from podwire.cluster.state.sockets import machine_socket
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.replace_file import flush_to_disk, replace_file
from podwire.emulator.net.addr import Prefix, parse_address, parse_ip
from podwire.emulator.net.topology import Address
from podwire.etcd.core.access import NO_ACCESS

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.spec.roster import RosterNode


def plan_of(
    request: Request,
    spec: ClusterSpec,
    directory: Path,
    loopback_range: int,
    sockets: Path | None,
    roster: Roster,
) -> ClusterPlan:
    """Return the plan of the machine ``request.machine``; ``spec`` is ``request.spec()``."""
    assert request.machine is not None
    member = Membership(request.machine, _address(request.listen), _address(request.first))
    plan = make_plan(spec, directory, loopback_range, sockets)
    return with_roster(replace(plan, member=member), roster)


def _address(text: str | None) -> tuple[str, int] | None:
    if not text:
        return None
    host, _, port = text.rpartition(":")
    return host.strip("[]"), int(port)


def supervisor_socket(plan: ClusterPlan, machine: str) -> Path:
    """Return the control socket of a machine's supervisor: this one's, or its stand-in."""
    assert plan.member is not None
    if machine == plan.member.name:
        return plan.socket("supervisor")
    return machine_socket(plan.sockets, machine)


def with_roster(plan: ClusterPlan, roster: Roster) -> ClusterPlan:
    """Return the plan with the nodes of a roster; it has none here if this machine was removed."""
    assert plan.member is not None
    # What the cluster file says of a node, such as its labels, is not in the roster.
    described = {(node.name, node.ip): node for node in plan.spec.machines}
    nodes: list[NodePlan] = []
    remote: list[NodePlan] = []
    for member in roster.members:
        is_local = member.name == plan.member.name
        for node in member.nodes:
            spec = described.get((node.name, parse_ip(node.ip))) or _node_spec(plan.spec, node)
            spec = replace(spec, labels={**spec.labels, MACHINE_LABEL: member.name})
            planned = plan.node_at(spec, node.host, member.name)
            (nodes if is_local else remote).append(planned)
    cluster = replace(
        plan.spec,
        nodes=tuple(node.spec for node in nodes if not node.spec.is_client),
        clients=tuple(node.spec for node in nodes if node.spec.is_client),
    )
    return replace(plan, spec=cluster, nodes=tuple(nodes), remote=tuple(remote), roster=roster)


def _node_spec(cluster: ClusterSpec, node: RosterNode) -> NodeSpec:
    ip = parse_ip(node.ip)
    ip6, network6, gateway6 = cluster.segment.address6(ip), cluster.node_network6, cluster.gateway6
    if node.ip6:
        address = Address.parse(node.ip6)
        ip6, network6, gateway6 = address.ip, address.subnet, parse_address(node.gateway6)
    return NodeSpec(
        node.name,
        ip,
        Prefix.of(ip, node.length) if node.length else cluster.node_network,
        parse_ip(node.gateway) if node.gateway else cluster.gateway,
        labels={ZONE_LABEL: node.zone} if node.zone else {},
        has_kubelet=node.has_kubelet and not node.is_client,
        zone=node.zone,
        is_client=node.is_client,
        ip6=ip6,
        network6=network6,
        gateway6=gateway6,
    )


def shared_request(request: Request, loopback_range: int) -> dict[str, Any]:
    """Return ``Welcome["spec"]``: the first machine's record without its nodes and its etcd."""
    shared = request._replace(
        text=_shared_text(request.text),
        nodes=0,
        clients=0,
        changed_nodes=(),
        etcd_endpoints=(),
        etcd_access=NO_ACCESS,
        machine=None,
        listen=None,
        kubernetes=None,
    )
    return dict(json.loads(Record(shared, loopback_range).to_json()))


def _shared_text(text: str | None) -> str | None:
    """Rewrite a cluster file, also to drop its comments, which may contain secrets too."""
    if not text:
        return None
    from podwire.emulator.base.files.yamltext import load_yaml

    documents = load_yaml(text, repeated_keys=True)
    document: dict[str, Any] = next((each for each in documents if each is not None), {})
    for field in ("nodes", "kubernetes"):
        document.pop(field, None)
    if "ip" in (etcd := document.pop("etcd", None) or {}):
        document["etcd"] = {"ip": etcd["ip"]}
    return json.dumps(document, ensure_ascii=False, default=str)


def read_roster(directory: Path) -> Roster | None:
    """Return the stored roster, or None if there is none; raises UsageError if it is damaged."""
    path = directory / ROSTER
    try:
        return Roster.from_json(json.loads(path.read_bytes()))
    except FileNotFoundError:
        return None
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise UsageError(
            f"{path}: cannot read the cluster's machines ({error}); restore the file, or delete "
            "the cluster's objects and volumes with --fresh"
        ) from None


def write_roster(directory: Path, roster: Roster) -> None:
    """Store a roster so that it survives a power loss; raises OSError."""
    replace_file(directory / ROSTER, json.dumps(roster.to_json()).encode())
    for path in (directory / ROSTER, directory):
        flush_to_disk(path)
