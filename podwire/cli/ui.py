"""podwire ui: serve the dashboard and its live map on loopback, and open it in a browser."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
from typing import TYPE_CHECKING, Final

from podwire.cli.components.foreground import check_ip
from podwire.cli.running_cluster import add_name_option, fetch_status, run_async
from podwire.cluster.client.status import status_if_responding
from podwire.cluster.state.directory import ClusterDirectory
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.control_frames import OtherVersionError
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.sockets.health import health_server
from podwire.emulator.net.addr import MAX_PORT, is_port
from podwire.healthcheck import VARIABLE as HEALTH_VARIABLE
from podwire.map.ui import browser, published, tokens
from podwire.map.ui.access import ADDRESS
from podwire.map.ui.server import serving

if TYPE_CHECKING:
    import argparse

# How often it checks that the cluster is still running.
POLL_S: Final = 0.5
# How long the server may take to end before it is cancelled again.
CLEANUP_S: Final = 3.0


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
    if not (forwarded and _is_compose_service()):
        await fetch_status(args)
    if not (forwarded or args.port) and (url := await published.find_url(args.name)):
        print(url)
        return 0
    work = _as_service(args, forwarded) if forwarded else _in_terminal(args)
    server = asyncio.create_task(work, name="ui.server")
    # An event, because a second signal must not interrupt the cleanup.
    must_end = asyncio.Event()
    server.add_done_callback(lambda _: must_end.set())
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        # nohup ignores SIGHUP.
        if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:
            asyncio.get_running_loop().add_signal_handler(number, must_end.set)
    await must_end.wait()
    # A request that fails at the same moment can swallow a cancellation.
    while server.cancel():
        await asyncio.wait([server], timeout=CLEANUP_S)
    if not server.cancelled():
        server.result()
    elif ClusterDirectory(args.name).is_running():
        _report("the dashboard has stopped; the cluster is still running")
    else:
        _report("the dashboard has stopped")
    return 0


def _is_compose_service() -> bool:
    """Return whether Compose runs this server, which then outlasts restarts of its cluster."""
    return os.environ.get("PODWIRE_COMPOSE_SERVICE") == "ui"


async def _in_terminal(args: argparse.Namespace) -> None:
    """Print the URL, open it, and serve until the cluster stops."""
    async with serving(args.name, args.port) as access:
        print(access.url, flush=True)
        _report(f"serving the dashboard of cluster {args.name!r} until Ctrl-C or the cluster stops")
        with contextlib.nullcontext() if args.no_open else browser.opened(access.url):
            await _cluster_ended(args)
    _report(f"cluster {args.name!r} has stopped, and so has its dashboard")


async def _as_service(args: argparse.Namespace, forwarded: tuple[str, int]) -> None:
    """Serve, offer the URL, and respond to health checks."""
    await _cluster_started(args)
    async with contextlib.AsyncExitStack() as stack:
        server = serving(args.name, args.port, args.address, forwarded)
        access = await stack.enter_async_context(server)
        key = tokens.stored_key(args.name)
        offer = published.Offer(args.name, access.url)
        await offer.open()
        stack.callback(offer.close)
        if path := os.environ.get(HEALTH_VARIABLE):
            is_ready = await stack.enter_async_context(health_server(path))
            is_ready.set()
        hint = f"'{suggest('ui')}' prints its URL with the token"
        _report(f"serving the dashboard at {args.published}; {hint}")
        if _is_compose_service():
            await _offer_until_deleted(args, offer, key)
            ending = (
                f"the dashboard has stopped, because cluster {args.name!r} or its key was deleted"
            )
        else:
            await _cluster_ended(args)
            ending = f"cluster {args.name!r} has stopped, and so has its dashboard"
    _report(ending)


async def _offer_until_deleted(
    args: argparse.Namespace, offer: published.Offer, key: bytes
) -> None:
    """Renew the offer after each restart of the cluster, until the cluster or ``key`` is gone."""
    while _exists(args.name) and tokens.stored_key(args.name) == key:
        if offer.is_missing and await _responds(args):
            await offer.open()
        await asyncio.sleep(POLL_S)


async def _cluster_started(args: argparse.Namespace) -> None:
    """Return when the cluster responds; raises UsageError if it does not exist."""
    reported = ""
    while True:
        try:
            if await status_if_responding(args.name):
                return
            waiting = f"waiting for cluster {args.name!r} to start"
        except OtherVersionError as error:
            # Compose may be about to replace the other containers.
            waiting = f"waiting: {error}"
        if not _exists(args.name):
            await fetch_status(args)  # raises the error that says how to start one
        if waiting != reported:
            _report(waiting)
            reported = waiting
        await asyncio.sleep(POLL_S)


async def _responds(args: argparse.Namespace) -> bool:
    try:
        await fetch_status(args)
    except PodwireError, OSError:
        return False
    return True


def _exists(cluster: str) -> bool:
    """Return whether the cluster has its credentials, which it keeps while it is stopped."""
    return tokens.key_path(cluster).parent.is_dir()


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
