"""podwire nodes: add nodes to a running cluster, or remove them."""

from __future__ import annotations

import asyncio
import sys
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.cli.lifecycle.health import write_fault
from podwire.emulator.cli.running_cluster import add_name_option, fetch_status, run_async
from podwire.emulator.cli.selection import repeat_name_option
from podwire.emulator.cluster.client.faults import failed_servers
from podwire.emulator.cluster.client.status import supervisor_of
from podwire.emulator.net.addr import format_ip, parse_address

if TYPE_CHECKING:
    import argparse
    from collections.abc import Coroutine

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

# A node starts within a second or two, many on a busy host take longer.
START_TIMEOUT_S: Final = 60.0
# How often a command that waits checks for a new fault; a large cluster's status is costly.
FAULT_POLL_S: Final = 1.0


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
    if args.action == "remove":
        return run_async(_remove(args))
    if args.ip:
        if len(args.nodes) > 1:
            raise UsageError("--ip applies to a single node")
        args.ip = ",".join(format_ip(parse_address(each)) for each in args.ip.split(","))
    return run_async(_add(args))


async def _add(args: argparse.Namespace) -> int:
    status = await fetch_status(args)
    async with supervisor_of(status) as supervisor:
        names = args.nodes or [""]
        machine = status.get("machine") if args.machine is None else args.machine
        if args.rack and not any(each["rack"] for each in status["routers"]):
            raise UsageError("--rack: this cluster has no racks; see 'podwire up --racks'")
        if fault := await write_fault(status):
            raise PodwireError(f"{fault}; no node was added")
        for index, wanted in enumerate(names):
            following = names[index + 1 :]
            try:
                adding = supervisor.add_node(wanted, args.ip, following, machine, args.rack)
                name = await _join(status, adding)
            except PodwireError as error:
                if isinstance(error, UsageError) and not index:
                    raise UsageError(f"{error}; no node was added") from None
                # A node that was rejected is not this command's, even if one has its name.
                after = status if isinstance(error, UsageError) else await fetch_status(args)
                outcome = _describe_failed_addition(status, after, wanted, following)
                raise PodwireError(f"{error}; {outcome}") from None
            status = await fetch_status(args)
            if away := failed_servers(status):
                print(f"{name} has started, and joins when {away} can be reached")
            else:
                print(f"{name} joined")
    return 0


async def _join(status: ClusterStatus, adding: Coroutine[None, None, str]) -> str:
    """Add a node and return its name; raises PodwireError as soon as it cannot become ready."""
    call = asyncio.create_task(adding, name="nodes.add")
    try:
        async with asyncio.timeout(START_TIMEOUT_S):
            while True:
                await asyncio.wait((call,), timeout=FAULT_POLL_S)
                if call.done():
                    return str(call.result())
                if (fault := await write_fault(status)) and not call.done():
                    raise PodwireError(fault)
    except TimeoutError:
        raise PodwireError(
            f"the node was not ready within {START_TIMEOUT_S:.0f} s; see '{suggest('logs')}'"
        ) from None
    finally:
        call.cancel()


def _describe_failed_addition(
    before: ClusterStatus, after: ClusterStatus, wanted: str, following: list[str]
) -> str:
    """Report whether the node that failed to join remains, and which nodes were not added."""
    known = {node["name"] for node in before["nodes"]}
    new = [node["name"] for node in after["nodes"] if node["name"] not in known]
    name = next((each for each in new if wanted in ("", each)), None)
    if name is None:
        return f"not added: {', '.join([wanted or 'the new node', *following])}"
    skipped = f"; not added: {', '.join(following)}" if following else ""
    return (
        f"{name} remains in the cluster and joins when it can ('{suggest('nodes remove', name)}' "
        f"removes it){skipped}"
    )


async def _remove(args: argparse.Namespace) -> int:
    from podwire.emulator.cli.lifecycle.node_drain import Removal

    status = await fetch_status(args)
    known = [node["name"] for node in status["nodes"]]
    for name in args.nodes:
        if any(client["name"] == name for client in status["clients"]):
            raise UsageError(
                f"{name} is a client, not a node; to change the number of clients, run "
                f"'{suggest('stop')}', then repeat your 'podwire up' command with another --clients"
            )
        if any(router["name"] == name for router in status.get("routers", ())):
            raise UsageError(
                f"{name} is a router, not a node; '{suggest('poweroff', name)}' turns it off"
            )
        if name not in known:
            raise UsageError(f"unknown node {name!r} (available: {', '.join(known)})")
    # A machine that is no Kubernetes node has no name there.
    in_kubernetes = (node["name"] for node in status["nodes"] if node.get("node_name", True))
    if "machines" not in status and all(name in args.nodes for name in in_kubernetes):
        raise UsageError("nodes remove: a cluster needs at least one node")
    async with Removal.begin(status, args.nodes, force=args.force) as removal:
        for name in args.nodes:
            volumes = await removal.drain(name)
            if warning := await removal.supervisor.remove_node(name, volumes):
                print(f"warning: {warning}", file=sys.stderr)
            await removal.finish(name)
    return 0
