"""Code shared by ``podwire cut``, ``impair`` and ``heal``."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from podwire.emulator.base.commands import suggest
from podwire.emulator.cli.running_cluster import add_name_option, fetch_status
from podwire.emulator.cluster.client.faults import injector_of
from podwire.emulator.cluster.client.status import lost_machines

if TYPE_CHECKING:
    import argparse

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.net.faults import Impairment, LinkFault


def add_namespace_option(parser: argparse.ArgumentParser) -> None:
    """Add ``--namespace``."""
    parser.add_argument(
        "-n",
        "--namespace",
        default="default",
        help="namespace of the names that do not start with NAMESPACE/ (default: default)",
    )


def add_sides(parser: argparse.ArgumentParser, effect: str) -> None:
    """Add the arguments that select a link."""
    add_name_option(parser)
    add_namespace_option(parser)
    parser.add_argument(
        "--one-way",
        action="store_true",
        help=f"{effect} only packets from the first side to the second (default: both directions)",
    )
    parser.add_argument(
        "machines",
        metavar="NAME[,NAME…]",
        help="one side of the link: nodes, clients, routers, racks, zones, 'controlplane' or "
        "'etcd'; or pods, as POD, KIND/NAME (such as deployment/web or service/web) or a label "
        "selector (such as app=web)",
    )
    parser.add_argument(
        "others",
        metavar="NAME[,NAME…]",
        nargs="?",
        help="the other side of the link (default: everything else)",
    )


async def inject(args: argparse.Namespace, impairment: Impairment) -> int:
    """Impair the link that the arguments select, replacing its earlier fault."""
    status = await fetch_status(args)
    injector = injector_of(status)
    fault = await injector.plan_link(
        args.machines, args.others, impairment, one_way=args.one_way, namespace=args.namespace
    )
    for old in await injector.add([fault], replace=True):
        print(f"podwire: replaced the earlier fault: {old}", file=sys.stderr)
    print(f"{fault}; '{suggest('heal')}' restores the link")
    _warn_about_transit(fault, status)
    await warn_about_lost(args, status)
    return 0


def _warn_about_transit(fault: LinkFault, status: ClusterStatus) -> None:
    """A fault between routers that are not neighbors leaves the traffic through them alone."""
    near, far = ({each.name for each in side} for side in (fault.near, fault.far))
    routers = {each["name"] for each in status.get("routers", ())}
    if not far or fault.involves_pods or not near | far <= routers:
        return
    if not any(
        near & {*each["ends"]} and far & {*each["ends"]} for each in status.get("links", ())
    ):
        print(
            "podwire: warning: these routers share no link, so the packets that they forward are "
            "not affected; name two neighbors, or two racks",
            file=sys.stderr,
        )


async def warn_about_lost(args: argparse.Namespace, before: ClusterStatus) -> None:
    """Name the machines that could not apply a change of the stored faults."""
    for lost in lost_machines(await fetch_status(args)) if "machine" in before else ():
        print(f"podwire: {lost}; it applies the change when it returns", file=sys.stderr)
