"""podwire node: run only one node, in this terminal or container."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import os
from typing import TYPE_CHECKING, NoReturn

from podwire.cli.components.adoption import Adoption
from podwire.cli.components.cluster_options import add_cluster_options
from podwire.cli.components.file_watch import files_of, watch_files
from podwire.cli.components.foreground import (
    check_ip,
    join_cluster,
    run_in_terminal,
)
from podwire.cli.components.host_identity import (
    address_towards,
    has_lost,
    host_name,
    until_moved,
)
from podwire.cli.components.recorder import wait_for_network
from podwire.cli.components.show_option import add_show_option, shown_details
from podwire.cluster.spec.node_addresses import NodeRequest, check_given_ip
from podwire.cluster.spec.node_spec import check_node_name
from podwire.cluster.state.node_registry import NodeRegistry
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.own_node import OwnNode, record_own_node
from podwire.emulator.net.addr import IP_MAX, is_multicast, parse_ip

if TYPE_CHECKING:
    import argparse
    import logging
    from collections.abc import Callable

    from podwire.cli.components.fault_switch import FaultSwitch
    from podwire.cluster.spec.plan import ClusterPlan, NodePlan
    from podwire.cluster.state.pki import CertificateFiles
    from podwire.emulator.host.role import RoleEnv


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_cluster_options(parser, is_node=True)
    parser.add_argument(
        "--name", help="name of the node (default: the name of the host or container)"
    )
    parser.add_argument(
        "--ip",
        help="emulated address of the node (default: the cluster file's, the node's last one, "
        "the host part of --underlay within nodeNetwork, or a free one)",
    )
    parser.add_argument(
        "--underlay",
        metavar="IP",
        help="host address at which other nodes reach this node (default: the source address of "
        "the route to the API server, or a free loopback address if that is on this host)",
    )
    parser.add_argument(
        "--wait",
        type=float,
        default=60.0,
        metavar="SECONDS",
        help="seconds to wait for the control plane's credentials (default: 60)",
    )
    add_show_option(parser)


def run(args: argparse.Namespace) -> int:
    if args.name is not None:
        check_node_name(args.name, "--name")
    if not args.wait >= 0:
        raise UsageError(f"--wait must be a non-negative number of seconds, got {args.wait:g}")
    args.show = shown_details(args.show, os.environ)
    adoption = Adoption(args)
    plan = adoption.plan
    wait_for_network(args.command_line)
    host = _underlay(plan, args.underlay)
    name = args.name or host_name(host, lambda name: os.path.isdir(plan.node_root(name)))
    check_node_name(name, "--name")
    ip = None if args.ip is None else parse_ip(check_ip("--ip", args.ip))
    if ip is not None:
        check_given_ip(plan.spec, name, ip)
    with (
        join_cluster(plan, name, host or plan.nodes[0].host, plan.api_host) as (plan, directory),
        contextlib.closing(NodeRegistry(plan.directory)) as registry,
    ):
        adoption.plan = plan

        async def component(env: RoleEnv, switch: FaultSwitch) -> None:
            def restart(reason: str) -> NoReturn:
                env.log.warning("%s; restarting", reason)
                # A container's name may be unknown at its new address.
                switch.restart(() if args.name else (f"--name={name}",))

            record_own_node(OwnNode(plan.spec.name, name))
            try:
                request = NodeRequest(name, ip, host)
                await _serve(args, adoption, request, registry, env, switch, restart)
            except PodwireError, OSError, ExceptionGroup:
                if args.underlay is None and host and has_lost(host, plan.api_host):
                    restart(f"the host address {host} was lost during the start")
                raise

        return run_in_terminal(component, name, directory, args.command_line)


def _underlay(plan: ClusterPlan, given: str | None) -> str | None:
    """Return the node's host address; None selects the plan's, if the API server is on this host.

    Raises UsageError if it cannot be a host's address, or there is no route to the API server.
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


async def _serve(
    args: argparse.Namespace,
    adoption: Adoption,
    request: NodeRequest,
    registry: NodeRegistry,
    env: RoleEnv,
    switch: FaultSwitch,
    restart: Callable[[str], NoReturn],
) -> None:
    """Run the node, and restart it when its host address or its settings are outdated."""
    from podwire.cluster.components.separate_node import SeparateNode

    await adoption.settle(args.wait, env.log)
    plan = adoption.plan
    files = files_of(args, adoption.settings, plan.directory)
    if _underlay(plan, args.underlay) != request.host:
        restart(f"the route to the API server at {plan.api_host} has another source address")
    separate = SeparateNode(plan, request, registry)
    node = await separate.register(env.log)
    certificate = kubelet_certificate(plan, node, env.log)
    env = env.guarded_as(is_open=plan.spec.is_open, option="podwire node --open")
    async with asyncio.TaskGroup() as group:
        group.create_task(separate.run(node, certificate, args.show, env), name="node")
        watches = [group.create_task(adoption.until_outdated(env.log), name="node.settings")]
        edits = watch_files(files, plan, switch, env.log)
        watches.append(group.create_task(edits, name="node.files"))
        if args.underlay is None and request.host is not None:
            moved = until_moved(request.host, plan.api_host)
            watches.append(group.create_task(moved, name="node.address"))
        done, _ = await asyncio.wait(watches, return_when=asyncio.FIRST_COMPLETED)
        # Stopping the node first would wait for the connections from its lost address to close.
        restart(done.pop().result())


def kubelet_certificate(plan: ClusterPlan, node: NodePlan, log: logging.Logger) -> CertificateFiles:
    """Issue the node's certificate or, without the CA's key, find one; raises UsageError."""
    from podwire.cluster.state.authority import Authority, find_issued
    from podwire.cluster.state.credentials import renewal_note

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
