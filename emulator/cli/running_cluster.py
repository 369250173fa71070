"""The option ``--name``, shared by the subcommands that operate on a running cluster."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, TypeVar

from podwire.emulator.base.commands import for_cluster
from podwire.emulator.cluster.client import status

if TYPE_CHECKING:
    import argparse
    from collections.abc import Coroutine

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

T = TypeVar("T")


def add_name_option(parser: argparse.ArgumentParser) -> None:
    """Add ``--name``, which selects the cluster."""
    parser.add_argument("--name", default="podwire", help="name of the cluster (default: podwire)")
    parser.set_defaults(selects_cluster=True)


def show(args: argparse.Namespace, text: str) -> None:
    """Print a text whose suggested commands must act on the cluster that was named."""
    print(for_cluster(text, args.name))


async def fetch_status(args: argparse.Namespace) -> ClusterStatus:
    """The status of the cluster that was named; see ``cluster/client/status.py``."""
    return await status.fetch_status(args.name)


async def node_socket(args: argparse.Namespace, node: str, *, hint: str = "") -> str:
    """The control socket of a node that answers; see ``cluster/client/status.py``."""
    return await status.node_socket(args.name, node, hint=hint)


def run_async(main: Coroutine[Any, Any, T]) -> T:
    """Run a subcommand's coroutine."""
    return asyncio.run(main)
