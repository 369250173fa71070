"""podwire cut: cut a link, or let it lose packets, until ``podwire heal``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cli.running_cluster import add_name_option, fetch_status, run_async
from podwire.emulator.cluster.client.links import impair_link

if TYPE_CHECKING:
    import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    parser.add_argument(
        "--one-way",
        action="store_true",
        help="drop only packets from the first side to the second (default: both directions)",
    )
    parser.add_argument(
        "--loss",
        type=int,
        default=100,
        metavar="PERCENT",
        help="percentage of packets to drop, from 1 to 100 (default: 100)",
    )
    parser.add_argument(
        "machines",
        metavar="NODE[,NODE…]",
        help="one side of the link: nodes, 'controlplane', 'etcd' or pods",
    )
    parser.add_argument(
        "others",
        metavar="NODE[,NODE…]",
        nargs="?",
        help="the other side of the link (default: everything else)",
    )


def run(args: argparse.Namespace) -> int:
    return run_async(_run(args))


async def _run(args: argparse.Namespace) -> int:
    if not 1 <= args.loss <= 100:
        raise UsageError(f"--loss must be between 1 and 100 percent, got {args.loss}")
    made = await impair_link(
        await fetch_status(args),
        args.machines,
        args.others,
        loss=args.loss,
        one_way=args.one_way,
    )
    print(f"{made}; 'podwire heal' restores the link")
    return 0
