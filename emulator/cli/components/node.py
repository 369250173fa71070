"""podwire node: run only one node, in this terminal or container."""

from __future__ import annotations

import asyncio
import contextlib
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
from podwire.emulator.cli.components.recorder import wait_for_network
from podwire.emulator.cluster.client.status import RESPONSE_TIMEOUT_S
from podwire.emulator.cluster.spec.node_addresses import NodeRequest, allocate, check_given_ip
from podwire.emulator.cluster.spec.node_spec import check_node_name
from podwire.emulator.cluster.state.node_registry import NodeRegistry
from podwire.emulator.host.control.client import ServerClient
from podwire.emulator.net.addr import IP_MAX, is_multicast, parse_ip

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
    wait_for_network(args.command_line)
    plan = cluster_plan(args)
    if plan.spec.fabric is not None:
        raise UsageError(
            "racks, routers and links are not emulated for separately started nodes; start this "
            "cluster with 'podwire up'"
        )
    host = _underlay(plan, args.underlay)
    name = args.name or host_name(host)
    check_node_name(name, "--name")
    ip = None if args.ip is None else parse_ip(check_ip("--ip", args.ip))
    if ip is not None:
        check_given_ip(plan.spec, name, ip)
    with (
        join_cluster(plan, name, host or plan.nodes[0].host, plan.api_host) as (plan, directory),
        contextlib.closing(NodeRegistry(plan.directory)) as registry,
    ):

        async def component(env: RoleEnv) -> None:
            with registry.registering(name) as known:
                node = allocate(plan, NodeRequest(name, ip, host), known)
                registry.write(known.with_node(node))
            nodes = {each.spec.name: each for each in (*plan.nodes, node)}
            await _join(replace(plan, nodes=tuple(nodes.values())), node, registry, args.wait, env)

        return run_in_terminal(component, name, directory, args.command_line)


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


async def _join(
    plan: ClusterPlan, node: NodePlan, registry: NodeRegistry, wait_s: float, env: RoleEnv
) -> None:
    """Run the node as soon as the control plane has written the credentials."""
    from podwire.agents.node.daemon import run_node
    from podwire.emulator.cluster.components.nodes import separate_node_config

    await _wait_for_credentials(plan, wait_s, env)
    await check_network(plan)
    pair = kubelet_certificate(plan, node, env.log)
    config = separate_node_config(plan, node, registry)
    config = replace(config, kubelet_cert=pair.cert, kubelet_key=pair.key)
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
