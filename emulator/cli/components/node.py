"""podwire node: run only one node, in this terminal or container."""

from __future__ import annotations

import asyncio
import datetime
import os
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.cli.components.foreground import (
    add_cluster_options,
    check_ip,
    cluster_plan,
    join_cluster,
    run_in_terminal,
)
from podwire.emulator.cli.components.host_identity import address_towards, host_name
from podwire.emulator.cluster.client.status import RESPONSE_TIMEOUT_S
from podwire.emulator.cluster.spec.node_spec import NodeSpec, check_node_name, plain_node
from podwire.emulator.host.control.client import ServerClient
from podwire.emulator.net.addr import IP_MAX, format_ip, is_multicast, parse_ip

if TYPE_CHECKING:
    import argparse
    import logging

    from podwire.emulator.cluster.spec.plan import ClusterPlan, NodePlan
    from podwire.emulator.cluster.state.pki import CertificateFiles
    from podwire.emulator.host.role import RoleEnv

POLL_S: Final = 0.1


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_cluster_options(parser)
    parser.add_argument(
        "--name", help="name of the node (default: the name of the host or container)"
    )
    parser.add_argument(
        "--ip",
        help="emulated address of the node (default: the cluster file's, or the host part of "
        "--underlay within nodeNetwork)",
    )
    parser.add_argument(
        "--underlay",
        metavar="IP",
        help="host address at which other nodes reach this node (default: the source address of "
        "the route to the API server)",
    )
    parser.add_argument(
        "--wait",
        type=float,
        default=60.0,
        metavar="SECONDS",
        help="seconds to wait for the control plane's credentials (default: 60)",
    )


def run(args: argparse.Namespace) -> int:
    if args.name is not None:
        check_node_name(args.name, "--name")
    if not args.wait >= 0:
        raise UsageError(f"--wait must be a non-negative number of seconds, got {args.wait:g}")
    plan = cluster_plan(args)
    if plan.spec.fabric is not None:
        raise UsageError(
            "racks, routers and links are not emulated for separately started nodes; start this "
            "cluster with 'podwire up'"
        )
    node = place(plan, args)
    plan = replace(plan, nodes=all_nodes(plan, node))
    with join_cluster(plan, node.spec.name, node.host, plan.api_host) as (plan, directory):

        async def component(env: RoleEnv) -> None:
            await _join(plan, node, args.wait, env)

        return run_in_terminal(component, node.spec.name, directory, args.command_line)


def place(plan: ClusterPlan, args: argparse.Namespace) -> NodePlan:
    """The name and addresses of the node; raises UsageError if nothing gives them."""
    host = _underlay(plan, args.underlay)
    name = args.name or host_name(host)
    check_node_name(name, "--name")
    planned = next((node for node in plan.nodes if node.spec.name == name), None)
    ip = None if args.ip is None else parse_ip(check_ip("--ip", args.ip))
    if planned is None and ip is None:
        if host is None:
            names = ", ".join(node.spec.name for node in plan.nodes)
            raise UsageError(
                f"--name: no node {name!r} in the cluster file ({names}); specify --ip"
            )
        # The host's part of the real address: the same address if the networks are the same.
        network = plan.spec.node_network
        ip = network.host(parse_ip(host) % network.size)
    node = planned or plan.nodes[0]
    if ip is not None:
        node = replace(node, spec=_spec(plan, node.spec, name, ip))
    if host is not None:
        return replace(node, host=host)
    if planned is None:
        raise UsageError(f"--underlay: node {name!r} needs a dedicated host address")
    return node


def all_nodes(plan: ClusterPlan, own: NodePlan) -> tuple[NodePlan, ...]:
    """The nodes of the cluster file and this one, as this one finds them.

    Elsewhere than in loopback's network, the others' real addresses cannot be planned.  But if this
    node's differs from its emulated one in the network's part at most, so do theirs.
    """
    network = plan.spec.node_network
    others = [node for node in plan.nodes if node.spec.name != own.spec.name]
    offset = parse_ip(own.host) - own.spec.ip
    if offset % network.size == 0 and not plan.has_address(own.host):
        others = [replace(node, host=format_ip(node.spec.ip + offset)) for node in others]
    by_name = {node.spec.name: node for node in (*others, own)}
    listed = [by_name.pop(node.spec.name) for node in plan.nodes]
    return (*listed, *by_name.values())


def _underlay(plan: ClusterPlan, given: str | None) -> str | None:
    """The node's real address; None for that of the plan, as the API server is on this host too.

    Raises UsageError if it cannot be a host's address, or there is no way to the API server.
    """
    if given is None:
        try:
            return address_towards(plan.api_host)
        except OSError as error:
            reason = error.strerror or error
            raise UsageError(f"--server: cannot reach {plan.api_host} ({reason})") from None
    address = parse_ip(check_ip("--underlay", given))
    if address in (0, IP_MAX) or is_multicast(address):
        raise UsageError(
            f"--underlay: other nodes cannot send to {given}; specify a host address that they "
            "can reach, or omit the option"
        )
    return given


def _spec(plan: ClusterPlan, like: NodeSpec, name: str, ip: int) -> NodeSpec:
    """The node with this address: in the subnet of ``like``, else in ``nodeNetwork``."""
    spec = plan.spec
    shown = format_ip(ip)
    if ip not in spec.node_network:
        raise UsageError(f"--ip: {shown} is not in nodeNetwork {spec.node_network}")
    taken = {spec.gateway: "the gateway's", spec.control_plane_ip: "the control plane's"}
    taken |= {other.ip: f"node {other.name}'s" for other in spec.machines if other.name != name}
    if ip in taken:
        raise UsageError(f"--ip: {shown} is {taken[ip]} address")
    # A node of the cluster file keeps its zone, labels and other settings.
    node = like if like.name == name else NodeSpec(name, ip, like.network, like.gateway)
    if ip != like.ip or like.name != name:
        default = plain_node(name, ip, spec.segment)
        node = replace(node, ip6=default.ip6, network6=default.network6, gateway6=default.gateway6)
    if ip in like.network:
        return replace(node, ip=ip)
    return replace(node, ip=ip, network=spec.node_network, gateway=spec.gateway)


async def _join(plan: ClusterPlan, node: NodePlan, wait_s: float, env: RoleEnv) -> None:
    """Run the node as soon as the control plane has written the credentials."""
    from podwire.agents.node.daemon import run_node
    from podwire.emulator.cluster.components.nodes import node_config, nodes_of
    from podwire.emulator.cluster.state.credentials import Credentials

    await _wait_for_credentials(plan, wait_s, env)
    await check_network(plan)
    pair = kubelet_certificate(plan, node, env.log)
    config = node_config(plan, node, Credentials.read(plan.pki), nodes_of(plan))
    config = replace(config, kubelet_cert=pair.cert, kubelet_key=pair.key, has_local_peers=False)
    await run_node(config, env.guarded_as(is_open=plan.spec.is_open, option="podwire node --open"))


def kubelet_certificate(plan: ClusterPlan, node: NodePlan, log: logging.Logger) -> CertificateFiles:
    """Issue the node's certificate or, without the CA's key, find one; raises UsageError."""
    from podwire.emulator.cluster.state.authority import Authority, find_issued
    from podwire.emulator.cluster.state.credentials import renewal_note

    now, name = datetime.datetime.now(datetime.UTC), f"kubelet-{node.spec.name}"
    key = plan.pki / "ca.key"
    if not os.path.exists(key):
        found = find_issued(plan.pki, (name, "kubelet"), node.host, now)
        if found is None:
            raise UsageError(
                f"{key} is missing, and no kubelet certificate there is valid for {node.host}; "
                "copy the key from the control plane, or use `podwire machines join` instead"
            )
        return found
    try:
        authority = Authority(plan.pki, now)
        # A new certificate, since the control plane does not know the address of this node.
        pair = authority.issue(name, "system:node", names=[node.host])
    except OSError as error:
        raise UsageError(
            f"cannot write the kubelet's certificate to {plan.pki}: {error.strerror}"
        ) from None
    if authority.expired_at is not None:
        log.warning("%s", renewal_note(authority.expired_at))
    return pair


async def check_network(plan: ClusterPlan) -> None:
    """UsageError if the control plane has another pod network or IP family.

    One that cannot be asked, as it is away or in another container, is not waited for.
    """
    try:
        async with (
            asyncio.timeout(RESPONSE_TIMEOUT_S),
            ServerClient(plan.socket("controlplane")) as client,
        ):
            status = await client.status()
    except (PodwireError, TimeoutError):
        return
    for what, ours, theirs in (
        ("pod network", plan.spec.network.name, status.get("network")),
        ("IP family", plan.spec.ip_family, status.get("ip_family", "ipv4")),
    ):
        if ours != theirs:
            raise UsageError(
                f"this node's {what} is {ours}, the control plane's is {theirs}: "
                "start both with the same cluster file"
            )


async def _wait_for_credentials(plan: ClusterPlan, timeout_s: float, env: RoleEnv) -> None:
    """Wait for the kubeconfig, which the control plane writes last; raises UsageError if late."""
    deadline = time.monotonic() + timeout_s
    if not plan.kubeconfig.exists():
        env.log.info("waiting for the control plane to write %s", plan.kubeconfig)
    while not plan.kubeconfig.exists():
        if time.monotonic() >= deadline:
            raise UsageError(
                f"{plan.kubeconfig} does not exist after {timeout_s:g} s; is the control plane "
                "running with the same PODWIRE_HOME and cluster name?"
            )
        await asyncio.sleep(POLL_S)
