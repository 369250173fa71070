"""Explains the traffic that fails because a lease was rewritten or taken, or none is free."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.flannel.core.lease import format_key, format_value
from podwire.agents.flannel.node.daemon import PREFIX
from podwire.agents.pod_network import Misconfiguration
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.faults import FLANNELD
from podwire.etcd.core.access import NO_ACCESS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.flannel.core.lease import Lease
    from podwire.agents.flannel.node.family import Knowledge
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.net.addr import Prefix


def etcdctl(config: NodeConfig, *arguments: str) -> list[str]:
    """Return a command for etcd; a node's etcdctl has no credentials, unlike ``podwire env``."""
    etcd = next((each for each in config.relays if each.name == "etcd"), None)
    if etcd is None or config.etcd_access != NO_ACCESS:
        return ["etcdctl", *arguments]
    endpoint = f"--endpoints=http://{format_ip(etcd.ip)}:{etcd.port}"
    return [
        "podwire",
        "exec",
        config.name,
        "--",
        "env",
        "ETCDCTL_API=3",
        "etcdctl",
        endpoint,
        *arguments,
    ]


def rewritten(stored: Lease, config: NodeConfig) -> Misconfiguration:
    """Describe a node's own lease, which has another value in etcd than flanneld wrote."""
    node = config.name
    cause = (
        f"The lease {format_key(*stored.key)} of {node} in etcd has the value "
        f"{format_value(stored.attrs).decode()}, which its flanneld did not write, so other nodes "
        "do not reach its pods."
    )
    command = "podwire", "exec", node, "--", "systemctl", "restart", FLANNELD
    remedy = "Restart flanneld, which writes its lease again"
    peers = [each.name for each in config.nodes if each.name != node]
    return Misconfiguration("tunnel-mismatch", cause, remedy, peers, command=command)


def stale_bridge(former: Prefix, current: Prefix, node: str) -> Misconfiguration:
    """Describe a bridge in a subnet whose lease was lost; upstream's plugin does not move it."""
    cause = (
        f"{node} has lost its lease of {former} and now leases {current}, but its bridge cni0 is "
        "still in the old subnet, so its pods are unreachable and new ones cannot start."
    )
    return Misconfiguration(
        "stale-subnet",
        cause,
        "Restart the node, which recreates the bridge and gives its pods new addresses",
        command=("podwire", "crash", node),
        restart=("podwire", "heal", node),
    )


def out_of_subnets(
    error: str, node: str, former: Sequence[Prefix], *, uses_pod_cidr: bool
) -> Misconfiguration:
    """Describe a flanneld that exits with ``error``; its bridge is still in ``former`` subnets."""
    effect = "no pod starts there"
    if former:
        effect = f"its pods in {former[0]}, whose lease it has lost, are unreachable"
    cause = f"{node} has no pod subnet, so {effect}: flanneld exits with '{error}'."
    other = "wait until the lease of a failed node expires"
    if uses_pod_cidr:
        other = "delete the Node of a failed one"
    remedy = (
        f"Remove a node, or {other}; flanneld then takes that subnet. For more subnets, create the "
        "cluster with a shorter podCIDR or a longer subnetLen."
    )
    return Misconfiguration("no-free-subnet", cause, remedy)


def taken(known: Knowledge, ip: int, config: NodeConfig) -> Reason | None:
    """Describe the lease of another holder that covers the address of one of this node's pods."""
    covering = (each for each in (known.lease, *known.others) if ip in each.subnet)
    lease = max(covering, key=lambda each: each.subnet.length, default=known.lease)
    if lease is known.lease:
        return None
    node, key = config.name, f"{PREFIX}/subnets/{format_key(*lease.key)}"
    cause = (
        f"The lease {key} in etcd has the PublicIP {format_ip(lease.attrs.public_ip)}, so flanneld "
        f"sends the packets for the pods of {node} in {lease.subnet} there."
    )
    if ip not in known.lease.subnet:
        remedy = f"Delete the bridge cni0 of {node}, and recreate its pods in {known.lease.subnet}."
        return Reason("wrong-tunnel-end", cause, remedy)
    return Reason("wrong-tunnel-end", cause, "Delete that lease", [etcdctl(config, "del", key)])
