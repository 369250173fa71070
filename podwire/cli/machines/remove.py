"""podwire machines remove: drain and delete a machine's nodes, and revoke its certificate."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from podwire.cli.machines.common import machines_in
from podwire.cli.running_cluster import fetch_status, run_async
from podwire.cli.selection import repeat_name_option
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    repeat_name_option(parser)
    parser.add_argument("machine", metavar="MACHINE", help="name of the machine to remove")
    parser.add_argument(
        "--force", action="store_true", help="remove its nodes without evicting their pods first"
    )


def run(args: argparse.Namespace) -> int:
    return run_async(_remove(args))


async def _remove(args: argparse.Namespace) -> int:
    from podwire.cluster.client.node_drain import Removal
    from podwire.cluster.client.operator import Operator

    status = await fetch_status(args)
    known = [machine["name"] for machine in machines_in(status)]
    if args.machine not in known:
        raise UsageError(f"unknown machine {args.machine!r} (available: {', '.join(known)})")
    if args.machine == known[0]:
        raise UsageError(
            f"{known[0]} is the first machine and runs the control plane; '{suggest('down')}' "
            "there ends the cluster"
        )
    if args.machine == status["machine"]:
        # It would lose its link before it has deleted its Node objects.
        raise UsageError(
            f"a machine cannot remove itself; run this command on another one, such as {known[0]}"
        )
    names = [node["name"] for node in status["nodes"] if node["machine"] == args.machine]
    async with Removal.begin(Operator(status["name"]), status, names, force=args.force) as removal:
        for name in names:
            await removal.cordon(name)
        volumes = {name: await removal.drain(name) for name in names}
        for warning in await removal.supervisor.remove_machine(args.machine, volumes):
            print(f"warning: {warning}", file=sys.stderr)
        for name in names:
            await removal.finish(name)
    print(f"machine {args.machine} was removed")
    return 0
