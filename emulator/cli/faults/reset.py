"""podwire reset: reset the established TCP connections of pods or nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.phrases import counted
from podwire.emulator.cli.faults.inject import add_namespace_option
from podwire.emulator.cli.running_cluster import add_name_option, fetch_status, run_async
from podwire.emulator.cluster.client.faults import injector_of

if TYPE_CHECKING:
    import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    add_namespace_option(parser)
    parser.add_argument(
        "near",
        metavar="NAME[,NAME…]",
        help="one end of the connections: nodes, clients or pods, named as for 'podwire cut'",
    )
    parser.add_argument(
        "far", metavar="NAME[,NAME…]", nargs="?", help="the other end (default: any)"
    )


def run(args: argparse.Namespace) -> int:
    return run_async(_run(args))


async def _run(args: argparse.Namespace) -> int:
    injector = injector_of(await fetch_status(args))
    count = await injector.reset(await injector.plan_reset(args.near, args.far, args.namespace))
    print(f"reset {counted(count, 'connection')}")
    return 0
