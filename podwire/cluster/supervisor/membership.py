"""Changes a running cluster's plan and stored files when nodes are added or removed."""

from __future__ import annotations

import asyncio
import contextlib
import os
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.pod_network.node_config import OVERCOMMIT_FILE
from podwire.cluster.spec.machines import with_node
from podwire.cluster.spec.node_spec import node_entry
from podwire.cluster.spec.plan import plan_added_node
from podwire.cluster.state.contents import reject_mounts
from podwire.cluster.state.issuance import certify_added_nodes
from podwire.cluster.state.stored import PROVISIONED_VOLUMES, read_record, write_record
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    import random
    from collections.abc import Iterable
    from pathlib import Path

    from podwire.cluster.spec.plan import ClusterPlan, NodePlan

# How long the removal of a node waits for etcd.
RELEASE_TIMEOUT_S: Final = 30.0
# Controllers clean up a second after a Node is deleted, and never while it exists.
CLEANUP_TIMEOUT_S: Final = 15.0
CLEANUP_POLL_S: Final = 0.1


def plan_with_node(plan: ClusterPlan, name: str, ip: str, rack: str = "") -> ClusterPlan:
    """The plan with one more node, the last one; raises UsageError.  Nothing is stored."""
    spec = with_node(plan.spec, name, ip, rack)
    node = plan_added_node(plan, spec.nodes[-1])
    return replace(plan, spec=spec, nodes=(*plan.nodes, node))


def check_pod_range(plan: ClusterPlan, *, overcommit: bool) -> None:
    """Raise UsageError if the pod network has no room for the nodes, or cannot ``overcommit``."""
    network = plan.spec.network
    if overcommit:
        if not network.can_overcommit:
            raise UsageError(
                f"overcommit: only flannel's nodes can wait for a free subnet, and this cluster "
                f"has {network.name}; omit the option"
            )
        return
    try:
        network.check_capacity(len(plan.spec.nodes))
    except UsageError as error:
        if not network.can_overcommit:
            raise
        raise UsageError(
            f"{error}, or let the node wait for a free subnet with --overcommit (in Python, "
            "overcommit=True)"
        ) from None


def add_node(
    plan: ClusterPlan, name: str, ip: str, rack: str = "", *, overcommit: bool = False
) -> ClusterPlan:
    """Like ``plan_with_node``, but create the node's directory and certificate; store the plan."""
    changed = plan_with_node(plan, name, ip, rack)
    root = plan.node_root(changed.nodes[-1].spec.name)
    root.mkdir(parents=True, exist_ok=True)
    if overcommit:
        (root / OVERCOMMIT_FILE).parent.mkdir(parents=True, exist_ok=True)
        (root / OVERCOMMIT_FILE).touch()
    certify_added_nodes(changed)
    _store(changed)
    return changed


def remove_node(plan: ClusterPlan, name: str) -> ClusterPlan:
    """The plan without a node; raises UsageError for the last one."""
    if len(plan.spec.nodes) == 1:
        raise UsageError(f"{name} is the only node")
    nodes = tuple(node for node in plan.nodes if node.spec.name != name)
    spec = replace(plan.spec, nodes=tuple(node for node in plan.spec.nodes if node.name != name))
    changed = replace(plan, spec=spec, nodes=nodes)
    _store(changed)
    return changed


async def release_node(
    plan: ClusterPlan, node: NodePlan, rng: random.Random | None = None
) -> str | None:
    """Release a stopped node's part of the pod network; return a warning if that fails."""
    from podwire.etcd.client import EtcdClient, EtcdError

    try:
        async with (
            asyncio.timeout(RELEASE_TIMEOUT_S),
            EtcdClient(plan.etcd_endpoints, access=plan.spec.etcd_access, rng=rng) as etcd,
        ):
            # The pod network may have chosen any of the node's interfaces.
            for ip in (each for each in node.spec.addresses if each != node.spec.ip6):
                await plan.spec.network.release_node(etcd, ip)
    except (EtcdError, OSError, UsageError) as error:
        cause, prefix = str(error) or "timeout", plan.spec.network.etcd_prefix
        return (
            f"cannot release the pod subnet of {node.spec.name} in etcd ({cause}); other nodes "
            f"keep their routes to it until its key under {prefix} expires or is deleted"
        )
    return None


async def until_forgotten(
    plan: ClusterPlan, names: Iterable[str], rng: random.Random | None = None
) -> None:
    """Wait until the pod network has cleaned up after removed nodes, if it can."""
    from podwire.etcd.client import EtcdClient, EtcdError

    with contextlib.suppress(EtcdError, OSError, UsageError):
        async with (
            asyncio.timeout(CLEANUP_TIMEOUT_S),
            EtcdClient(plan.etcd_endpoints, access=plan.spec.etcd_access, rng=rng) as etcd,
        ):
            for name in names:
                while True:
                    if not await plan.spec.network.remembers_node(etcd, name):
                        break
                    await asyncio.sleep(CLEANUP_POLL_S)


def delete_files(root: Path, volumes: Iterable[str]) -> None:
    """Delete the files of a node whose process has exited, except those of persistent volumes.

    ``volumes`` are their absolute paths on the node; provisioned volumes always stay.  A node of
    the same name that is added later finds them.
    """
    root = root.parent.resolve() / root.name
    kept = {root / path.lstrip("/") for path in (*volumes, PROVISIONED_VOLUMES)}
    kept |= {path.resolve() for path in kept}
    with contextlib.suppress(OSError, UsageError):
        reject_mounts(root)
        _delete_except(root, {path for path in kept if os.path.lexists(path)})


def _delete_except(path: Path, kept: set[Path]) -> None:
    if not any(each.is_relative_to(path) for each in kept):
        from podwire.emulator.host.linux.user_namespace import remove_all

        remove_all(os.fspath(path))
    elif path not in kept and not path.is_symlink():
        for child in path.iterdir():
            _delete_except(child, kept)


def switch_network(plan: ClusterPlan, network: str) -> ClusterPlan:
    """Return the plan with another pod network, and store that; raises UsageError."""
    changed = plan.with_network(network)
    _store_options(plan, installed_network=network)
    return changed


def _store(plan: ClusterPlan) -> None:
    _store_options(plan, changed_nodes=tuple(map(node_entry, plan.spec.nodes)))


def _store_options(plan: ClusterPlan, **options: Any) -> None:
    """Change the stored request, so that the cluster resumes with these options."""
    if (record := read_record(plan.directory)) is not None:
        write_record(plan.directory, record._replace(request=record.request._replace(**options)))


def changes(before: ClusterPlan, plan: ClusterPlan) -> dict[str, Any] | None:
    """Return the node changes since ``before``, the plan that the zygote knows; None if none."""
    if plan.roster is not None:
        # A roster does not fit into a message; the node reads the stored one.
        return None if plan.roster is before.roster else {"roster": plan.roster.revision}
    # A node that replaces an equal one must not start as if the whole cluster did.
    if plan.nodes is before.nodes:
        return None
    known, now = ({node.spec.name: node for node in each.nodes} for each in (before, plan))
    return {
        "left": [name for name, node in known.items() if now.get(name) != node],
        "joined": [zygote_fields(node) for name, node in now.items() if known.get(name) != node],
    }


def zygote_fields(node: NodePlan) -> dict[str, Any]:
    """Describe a machine that is not in the zygote's plan."""
    spec = node.spec
    routed = {
        "interfaces": [interface.to_json() for interface in spec.interfaces],
        "other_gateways": [*spec.other_gateways],
        "loopback": spec.loopback,
        "rack": spec.rack,
        "asn": spec.asn,
        "labels": spec.labels,
    }
    ipv6 = {"address6": str(spec.address6), "gateway6": format_ip(spec.gateway6)}
    return {
        **({"routed": routed} if spec.interfaces else {}),
        **(ipv6 if spec.ip6 else {}),
        "name": spec.name,
        "ip": spec.ip,
        "length": spec.network.length,
        "gateway": spec.gateway,
        "host": node.host,
        "ports": [node.vxlan_port, node.carrier_port, node.kubelet_port],
        "zone": spec.zone,
        "is_client": spec.is_client,
    }
