"""podwire ui: serve the dashboard and its live map on loopback, and open it in a browser."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.cli.components.foreground import check_ip
from podwire.emulator.cli.running_cluster import add_name_option, fetch_status, run_async
from podwire.emulator.cluster.state.directory import ClusterDirectory
from podwire.emulator.host.sockets.health import health_server
from podwire.emulator.net.addr import MAX_PORT, is_port
from podwire.emulator.ui import browser, published
from podwire.emulator.ui.access import ADDRESS
from podwire.emulator.ui.server import serving
from podwire.healthcheck import VARIABLE as HEALTH_VARIABLE

if TYPE_CHECKING:
    import argparse
    from collections.abc import AsyncGenerator

# How often it checks that the cluster is still running.
POLL_S: Final = 0.5


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    parser.add_argument(
        "--port", type=int, default=0, help="port to listen on (default: any free port)"
    )
    parser.add_argument(
        "--no-open", action="store_true", help="print the URL without opening a browser"
    )
    parser.add_argument(
        "--published",
        metavar="IP:PORT",
        help="run as a service whose port is forwarded from this loopback address, as by a "
        "container engine; 'podwire ui' without --port then prints its URL and exits",
    )
    parser.add_argument(
        "--address",
        metavar="IP",
        default=ADDRESS,
        help=f"address to listen on; only with --published (default: {ADDRESS})",
    )


def run(args: argparse.Namespace) -> int:
    if not 0 <= args.port <= MAX_PORT:
        raise UsageError(f"--port must be between 0 and {MAX_PORT}, got {args.port}")
    if args.published is None and args.address != ADDRESS:
        raise UsageError("--address needs --published: browsers must connect through loopback")
    check_ip("--address", args.address)
    return run_async(_run(args, None if args.published is None else _loopback(args.published)))


def _loopback(text: str) -> tuple[str, int]:
    """Parse the value of ``--published``; the token must not cross a network in clear text."""
    host, _, port = text.partition(":")
    if not host.startswith("127.") or not is_port(port):
        raise UsageError(
            f"--published must be a loopback address and a port, as in {ADDRESS}:6480, got {text!r}"
        )
    check_ip("--published", host)
    return host, int(port)


async def _run(args: argparse.Namespace, forwarded: tuple[str, int] | None) -> int:
    await fetch_status(args)
    if not (forwarded or args.port) and (url := await published.find_url(args.name)):
        print(url)
        return 0
    ended = asyncio.create_task(_cluster_ended(args), name="ui.cluster")
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        # nohup ignores SIGHUP.
        if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:
            asyncio.get_running_loop().add_signal_handler(number, ended.cancel)
    announce = _as_service if forwarded else _in_terminal
    async with (
        serving(args.name, args.port, args.address, forwarded) as access,
        announce(args, access.url),
    ):
        await asyncio.wait([ended])
    if ended.cancelled():
        _report("the dashboard has stopped; the cluster is still running")
    else:
        ended.result()
        _report(f"cluster {args.name!r} has stopped, and so has its dashboard")
    return 0


@contextlib.asynccontextmanager
async def _in_terminal(args: argparse.Namespace, url: str) -> AsyncGenerator[None]:
    """Print the URL and open it."""
    print(url, flush=True)
    _report(f"serving the dashboard of cluster {args.name!r} until Ctrl-C or the cluster stops")
    with contextlib.nullcontext() if args.no_open else browser.opened(url):
        yield


@contextlib.asynccontextmanager
async def _as_service(args: argparse.Namespace, url: str) -> AsyncGenerator[None]:
    """Offer the URL to other commands, and respond to the container's health checks."""
    async with published.offering(args.name, url), contextlib.AsyncExitStack() as stack:
        if path := os.environ.get(HEALTH_VARIABLE):
            is_ready = await stack.enter_async_context(health_server(path))
            is_ready.set()
        hint = f"'{suggest('ui')}' prints its URL with the token"
        _report(f"serving the dashboard at {args.published}; {hint}")
        yield


async def _cluster_ended(args: argparse.Namespace) -> None:
    """Return when no process of the cluster is left; the lock shows that without a request."""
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
