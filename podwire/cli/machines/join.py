"""podwire machines join: run nodes of another machine's cluster on this one."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import sys
import time
from typing import TYPE_CHECKING, Any, NoReturn

from podwire.cluster.multihost.core.admission import check_machine_name
from podwire.cluster.spec.image_settings import read_image_settings
from podwire.cluster.spec.node_spec import MAX_NODES
from podwire.cluster.spec.plan import loopback_is_routable
from podwire.emulator.base.commands import in_terminal, suggest
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.base.interrupts import interrupts_deferred
from podwire.emulator.base.open_files import check_limit
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.spec.fields import Fields

if TYPE_CHECKING:
    import argparse

    from podwire.cluster.multihost.member.application import Applicant
    from podwire.cluster.multihost.member.welcome import Offer
    from podwire.cluster.spec.plan import ClusterPlan


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "address", metavar="HOST[:PORT]", help="the first machine's address (default port: 6444)"
    )
    parser.add_argument(
        "--nodes",
        type=int,
        metavar="N",
        help="number of nodes on this machine, possibly 0 (default: as many as it had, or 3)",
    )
    parser.add_argument(
        "--machine", metavar="NAME", help="name of this machine (default: the host name)"
    )
    parser.add_argument(
        "--token-file",
        metavar="FILE",
        help="read the join token from this file (default: the variable PODWIRE_TOKEN)",
    )
    parser.add_argument(
        "--images",
        type=_images,
        default={},
        metavar="SOURCE",
        help="let pods on this machine run real images: local or registry; or the fields source "
        "and hostPaths as for 'podwire up --images' (default: only built-in images)",
    )
    parser.add_argument(
        "-d",
        "--detach",
        action="store_true",
        help="run in the background, and return when this machine's nodes are ready",
    )
    # The first machine names the cluster, regardless of the one that this shell has selected.
    parser.set_defaults(ttl=None, with_parent=False, cluster_option=None)


def _images(text: str) -> dict[str, Any]:
    from podwire.cluster.spec.options import parse_fields

    return parse_fields(text) if "=" in text or text.startswith("{") else {"source": text}


def run(args: argparse.Namespace) -> int:
    # The first process of a container ignores the signals that it does not handle.
    signal.signal(signal.SIGTERM, _exit_immediately)
    from podwire.cli.lifecycle import launcher
    from podwire.cli.lifecycle.background import abort_start
    from podwire.cluster.multihost.member import application
    from podwire.cluster.state.directory import ClusterDirectory
    from podwire.cluster.state.retention import RetentionPolicy
    from podwire.cluster.supervisor.stop_signals import StopSignals

    applicant = _applicant(args)
    offer = application.inquire(applicant)
    started_at = time.monotonic()
    _check_offer(args, offer)
    lifetime = launcher.begin(args)
    directory = ClusterDirectory(offer.cluster)
    retention: RetentionPolicy | None = None
    recording = contextlib.ExitStack()
    try:
        with interrupts_deferred():
            is_resumed, notice = application.open_directory(directory, applicant, offer)
            retention = RetentionPolicy(is_resumed=is_resumed)
        if notice:
            print(notice, flush=True)
        try:
            plan = application.apply(directory, applicant, offer)
        except OSError as error:
            raise UsageError(f"{directory.path}: cannot be written ({error.strerror})") from None
        launcher.check_size(plan.spec)
        _warn_about_options(args, offer, plan)
        # Only now: a signal must interrupt the wait for the first machine.
        signals = recording.enter_context(StopSignals())
    except BaseException:
        if retention is None:
            application.release_directory(directory)
        else:
            abort_start(directory, retention)
        raise
    with recording:
        return launcher.run_plan(
            plan, directory, lifetime, retention, signals, started_at, detach=args.detach
        )


def _exit_immediately(number: int, frame: object) -> NoReturn:
    """Exit without cleanup: nothing has changed yet, and cleanup would wait for a DNS lookup."""
    os._exit(128 + number)


def _applicant(args: argparse.Namespace) -> Applicant:
    """Validate the options before anything is sent."""
    from podwire.cluster.multihost.link.dialer import parse_address
    from podwire.cluster.multihost.member.application import Applicant

    if not loopback_is_routable():
        raise UsageError(
            "joining requires a separate loopback address for each node, which this host does not "
            "provide"
        )
    first = parse_address(args.address)
    if not first[1]:
        raise UsageError(f"invalid address {args.address!r}: the port cannot be 0")
    if args.nodes is not None and not 0 <= args.nodes <= MAX_NODES:
        raise UsageError(f"--nodes: must be between 0 and {MAX_NODES}, got {args.nodes}")
    check_limit(args.nodes or 0)
    machine = socket.gethostname().lower() if args.machine is None else args.machine
    check_machine_name(machine)
    read_image_settings(Fields(args.images, "--images"))

    def on_waiting(reason: str) -> None:
        where = join_host_port(*first)
        print(f"waiting for the first machine at {where}: {reason}", file=sys.stderr, flush=True)

    return Applicant(first, _token(args.token_file), machine, args.nodes, args.images, on_waiting)


def _token(file: str | None) -> str:
    from podwire.cluster.multihost.first.directory import TOKEN_VARIABLE
    from podwire.cluster.multihost.link.identity import check_token

    # The cluster's processes, and the programs that they start, do not inherit it.
    text = os.environ.pop(TOKEN_VARIABLE, "")
    if file is not None:
        text = read_text_file(file)
    elif not text:
        raise UsageError(
            f"no token: set {TOKEN_VARIABLE} or use --token-file; 'podwire machines token' prints "
            "it on the first machine"
        )
    return check_token(text)


def _check_offer(args: argparse.Namespace, offer: Offer) -> None:
    """Raise UsageError if this machine cannot run the cluster, as without its pod network."""
    if args.name not in (None, "podwire", offer.cluster):
        raise UsageError(f"--name: the cluster at {args.address} is called {offer.cluster!r}")
    offer.request._replace(machine="").spec()


def _warn_about_options(args: argparse.Namespace, offer: Offer, plan: ClusterPlan) -> None:
    if args.nodes not in (None, len(plan.nodes)):
        with in_terminal(offer.cluster):
            print(
                f"podwire: --nodes has no effect: this machine returns with the {len(plan.nodes)} "
                f"it had; use '{suggest('nodes add')}' or '{suggest('nodes remove')}'",
                file=sys.stderr,
            )
    if offer.has_real_images and "source" not in args.images and plan.nodes:
        print(
            "podwire: the cluster uses real images, which this machine runs only with --images",
            file=sys.stderr,
        )
