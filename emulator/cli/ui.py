"""podwire ui: serve the dashboard and its live map on loopback, and open it in a browser."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import sys
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.cli.running_cluster import add_name_option, fetch_status, run_async
from podwire.emulator.cluster.state.directory import ClusterDirectory
from podwire.emulator.ui import browser
from podwire.emulator.ui.server import serving

if TYPE_CHECKING:
    import argparse

MAX_PORT: Final = 65535
# How often it checks that the cluster is still running.
POLL_S: Final = 0.5


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    parser.add_argument(
        "--port", type=int, default=0, help="port on 127.0.0.1 (default: any free port)"
    )
    parser.add_argument(
        "--no-open", action="store_true", help="print the URL without opening a browser"
    )


def run(args: argparse.Namespace) -> int:
    if not 0 <= args.port <= MAX_PORT:
        raise UsageError(f"--port must be between 0 and {MAX_PORT}, got {args.port}")
    return run_async(_run(args))


async def _run(args: argparse.Namespace) -> int:
    await fetch_status(args)
    ended = asyncio.create_task(_cluster_ended(args), name="ui.cluster")
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        # nohup ignores SIGHUP.
        if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:
            asyncio.get_running_loop().add_signal_handler(number, ended.cancel)
    async with serving(args.name, args.port) as access:
        print(access.url, flush=True)
        _report(f"serving the dashboard of cluster {args.name!r} until Ctrl-C or the cluster stops")
        with contextlib.nullcontext() if args.no_open else browser.opened(access.url):
            await asyncio.wait([ended])
    if ended.cancelled():
        _report("the dashboard has stopped; the cluster is still running")
    else:
        ended.result()
        _report(f"cluster {args.name!r} has stopped, and so has its dashboard")
    return 0


async def _cluster_ended(args: argparse.Namespace) -> None:
    """Return when no process of the cluster is left; the lock tells without sending a request."""
    while True:
        await asyncio.sleep(POLL_S)
        if ClusterDirectory(args.name).is_running():
            continue
        try:
            await fetch_status(args)
        except UsageError:
            return
        except PodwireError:
            continue


def _report(text: str) -> None:
    # After SIGHUP, the terminal is gone.
    with contextlib.suppress(OSError):
        print(f"podwire: {text}", file=sys.stderr)
