"""podwire nodes: add nodes to a running cluster, or remove them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.cli.running_cluster import add_name_option, fetch_status, run_async
from podwire.cli.selection import repeat_name_option
from podwire.cluster.client.operator import Operator
from podwire.cluster.client.scaling import add_nodes, normalize_addresses, remove_nodes
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    actions = parser.add_subparsers(dest="action", metavar="ACTION", required=True)
    add = actions.add_parser(
        "add", help="add nodes to the cluster", description="Add nodes to the cluster."
    )
    add.add_argument(
        "nodes",
        metavar="NODE",
        nargs="*",
        help="names of the new nodes (default: one node with the next free name)",
    )
    add.add_argument(
        "--ip",
        default="",
        help="emulated address of the new node, or one per IP family with a comma; for a single "
        "node only (default: a free address)",
    )
    add.add_argument(
        "--rack",
        default="",
        help="rack of the new nodes, in a cluster with racks (default: the one with the fewest)",
    )
    add.add_argument(
        "--machine",
        metavar="NAME",
        help="machine that runs the new nodes, in a cluster with --listen (default: this one)",
    )
    add.add_argument(
        "--overcommit",
        action="store_true",
        help="add the nodes even if flannel has no free subnet; they are NotReady until one is",
    )
    text = "drain nodes and remove them from the cluster"
    remove = actions.add_parser("remove", help=text, description=f"{text.capitalize()}.")
    remove.add_argument("nodes", metavar="NODE", nargs="+", help="names of the nodes to remove")
    remove.add_argument(
        "--force", action="store_true", help="remove the nodes without evicting their pods first"
    )
    repeat_name_option(add)
    repeat_name_option(remove)


def run(args: argparse.Namespace) -> int:
    for index, name in enumerate(args.nodes):
        if name and name in args.nodes[:index]:
            raise UsageError(f"nodes {args.action}: {name!r} is listed more than once")
    if args.action == "add" and args.ip:
        if len(args.nodes) > 1:
            raise UsageError("--ip applies to a single node")
        args.ip = normalize_addresses(args.ip)
    return run_async(_change(args))


async def _change(args: argparse.Namespace) -> int:
    status = await fetch_status(args)
    operator = Operator(status["name"])
    if args.action == "add":
        names = args.nodes or [""]
        await add_nodes(
            operator,
            status,
            names,
            ip=args.ip,
            rack=args.rack,
            machine=args.machine,
            overcommit=args.overcommit,
        )
    else:
        await remove_nodes(operator, status, args.nodes, force=args.force)
    return 0
