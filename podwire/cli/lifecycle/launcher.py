"""Opens a cluster's directory and runs the cluster, for ``up``, ``start`` and similar commands."""

from __future__ import annotations

import contextlib
import itertools
import os
import signal
import sys
import threading
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NoReturn

from podwire.cli.lifecycle.background import STDERR, abort_start, run_detached
from podwire.cli.lifecycle.next_steps import next_steps, warn_about_daemons
from podwire.cli.lifecycle.progress import Progress
from podwire.cluster.client.status import reject_other_version
from podwire.cluster.spec.kind_origin import takeover_notice
from podwire.cluster.spec.plan import describe_range
from podwire.cluster.spec.real_control_plane import check_service_ranges
from podwire.cluster.state.directory import DISPOSABLE, ClusterDirectory
from podwire.cluster.state.log_lines import LogLines
from podwire.cluster.state.retention import RetentionPolicy, Start
from podwire.cluster.state.stored import (
    open_directory,
    read_record,
    reject_existing,
    stored_request,
    with_changed_nodes,
)
from podwire.cluster.supervisor.capacity import find_capacity, shortage
from podwire.cluster.supervisor.lifetime import Lifetime, parse_ttl
from podwire.cluster.supervisor.stop_signals import StopSignals
from podwire.emulator.base.commands import Command, in_terminal
from podwire.emulator.base.imports import importing
from podwire.emulator.base.open_files import check_limit
from podwire.emulator.base.real_time import require_linux
from podwire.emulator.host.server_programs import untested_warning, version_in
from podwire.emulator.host.watched_process import parent_process

if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable, Sequence
    from pathlib import Path

    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.spec.request import Request
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

# How often new log lines are printed in the foreground, and how many each time: a person must be
# able to follow them, even if a hundred nodes log at the same time.
LOG_POLL_S: Final = 0.5
MAX_LINES_PER_POLL: Final = 20


def add_lifetime_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that end the cluster."""
    parser.add_argument(
        "--ttl",
        metavar="TIME",
        help="stop the cluster after it has run this long, such as 90s, 10m or 1h30m (default: "
        "no limit)",
    )
    parser.add_argument(
        "--with-parent",
        action="store_true",
        help="stop the cluster when the parent process of this command exits",
    )


def open_for(
    directory: ClusterDirectory, request: Request, spec: ClusterSpec, *, fresh: bool
) -> tuple[Start, str]:
    """``open_directory``, with a notice if ``podwire kind`` loses the stored cluster."""
    stored = None if fresh else stored_request(directory.path)
    start, resume_text = open_directory(directory, spec, fresh=fresh)
    if stored is None:
        return start, resume_text
    notice = takeover_notice(spec.name, stored, request)
    return start, f"{resume_text}\n{notice}".strip()


def begin(args: argparse.Namespace) -> Lifetime:
    """Handle the signals that end a start, and read the options of ``add_lifetime_options``."""
    # Clean up on these signals, too, while no ``StopSignals`` records them.
    signal.signal(signal.SIGTERM, _exit_on_signal)
    for number in (signal.SIGHUP, signal.SIGQUIT):
        if signal.getsignal(number) != signal.SIG_IGN:  # as by nohup, or in a background job
            signal.signal(number, _exit_on_signal)
    parent = parent_process() if args.with_parent else None
    return Lifetime(None if args.ttl is None else parse_ttl(args.ttl), parent)


def check_size(spec: ClusterSpec) -> None:
    """Warn, or raise UsageError, if this host is too small for its nodes."""
    check_limit(len(spec.machines))
    count = len(spec.nodes)
    mesh_bytes = spec.network.mesh_bytes(count)
    lack = shortage(len(spec.machines), find_capacity(), mesh_bytes, len(spec.routers))
    for warning in filter(None, (spec.network.size_warning(count), lack)):
        print(f"podwire: {warning}", file=sys.stderr, flush=True)


def _check_programs(spec: ClusterSpec) -> None:
    """Warn about an untested real control plane; raise UsageError if programs cannot run."""
    if spec.image_source:
        require_linux("a cluster with real images")
    if not spec.kubernetes:
        return
    version = version_in(spec.kubernetes)
    check_service_ranges(spec.service_cidrs, version)
    if warning := untested_warning(version):
        print(f"podwire: warning: {warning}", file=sys.stderr, flush=True)


def run_cluster(
    request: Request,
    spec: ClusterSpec,
    args: argparse.Namespace,
    started_at: float,
    *,
    fresh: bool,
    detach: bool,
    only_new: bool = False,
    kept: Sequence[str] = (),
    awaits_dns: bool = True,
    after_up: Callable[[ClusterPlan], None] = lambda plan: None,
    after_detach: Callable[[StopSignals], None] = lambda signals: None,
) -> int:
    """Start the cluster ``spec``; ``args`` has the options of ``add_lifetime_options``.

    ``request`` is what it was made from; ``started_at`` is when the command began.  In the
    foreground, ``after_up`` is called when the cluster is up; it must not block.  Otherwise,
    ``after_detach`` is called then, while signals are still recorded.  ``kept`` names the flags
    that ``request`` has from the stored cluster.  With ``awaits_dns``, the cluster is reported as
    up only when names resolve.
    """
    reject_other_version(spec.name)
    lifetime = begin(args)
    check_size(spec)
    _check_programs(spec)
    directory = ClusterDirectory(spec.name)
    retention: RetentionPolicy | None = None
    with StopSignals() as signals:
        try:
            directory.lock()
            if only_new:
                reject_existing(directory.path)
            with in_terminal(spec.name):
                start, resume_text = open_for(directory, request, spec, fresh=fresh)
            if start is Start.RESUMED:
                request = with_changed_nodes(directory.path, request)
                asked, spec = spec, request.spec()
                resume_text += _changed_nodes_notice(asked, spec)
                if kept:
                    resume_text += f"\nIt keeps its earlier {', '.join(kept)}."
            retention = RetentionPolicy(
                is_resumed=start is Start.RESUMED,
                is_disposable=fresh and args.with_parent,
            )
            if resume_text:
                # 'podwire start | head -1' has read enough, but wants the cluster.
                with contextlib.suppress(BrokenPipeError):
                    print(resume_text, flush=True)
            plan = _prepare(spec, directory, request, retention)
            signals.raise_if_received()
        except BaseException:
            # An aborted start leaves no lock and no directory.
            if retention is not None:
                abort_start(directory, retention)
            raise
        code = run_plan(
            plan,
            directory,
            lifetime,
            retention,
            signals,
            started_at,
            after_up,
            detach=detach,
            awaits_dns=awaits_dns,
        )
        if detach:
            after_detach(signals)
        return code


def _changed_nodes_notice(asked: ClusterSpec, resumed: ClusterSpec) -> str:
    """Return the lines that name the nodes that were added or removed while the cluster ran."""
    before, after = ([node.name for node in each.nodes] for each in (asked, resumed))
    added = [name for name in after if name not in before]
    removed = [name for name in before if name not in after]
    text = f"\nIt keeps the added nodes: {', '.join(added)}." if added else ""
    return text + (f"\nIt omits the removed nodes: {', '.join(removed)}." if removed else "")


def _prepare(
    spec: ClusterSpec, directory: ClusterDirectory, request: Request, retention: RetentionPolicy
) -> ClusterPlan:
    with importing("podwire.cluster.launch"):
        from podwire.cluster.launch import prepare

    last = read_record(directory.path)
    plan = prepare(spec, directory, request)
    if last is not None and last.loopback_range != plan.loopback_range:
        print(
            "Warning: another cluster uses this cluster's previous loopback range, so its API "
            f"server and node ports move to {describe_range(plan.loopback_range)}.",
            file=sys.stderr,
        )
    if not retention.is_disposable:
        return plan
    (directory.path / DISPOSABLE).touch()
    return replace(plan, is_disposable=True)


def run_plan(
    plan: ClusterPlan,
    directory: ClusterDirectory,
    lifetime: Lifetime,
    retention: RetentionPolicy,
    signals: StopSignals,
    started_at: float,
    after_up: Callable[[ClusterPlan], None] = lambda plan: None,
    *,
    detach: bool,
    awaits_dns: bool = True,
) -> int:
    """Run the processes of a prepared directory, while ``signals`` is recording.

    Ctrl-C raises KeyboardInterrupt during the start.  Later, it is the normal end of a cluster in
    the foreground.
    """
    from podwire.cluster.launch import supervise
    from podwire.map.feeds import with_feeds

    progress = Progress()

    async def until_usable() -> None:
        if awaits_dns and plan.spec.dns:
            from podwire.cli.lifecycle.dns_wait import DnsWait

            progress.finish()
            await DnsWait(plan, started_at, is_resumed=retention.is_resumed).run()

    if detach:
        return run_detached(
            plan, directory, lifetime, retention, signals, progress, started_at, until_usable
        )

    going_down = threading.Event()
    was_up = False
    where = "" if plan.runs_servers else " on this machine"

    def on_up(status: ClusterStatus) -> None:
        nonlocal was_up
        was_up = True
        progress.finish()
        took_s = time.monotonic() - started_at
        print(next_steps(plan, lifetime, took_s, is_resumed=retention.is_resumed))
        print(f"Press Ctrl-C to stop the cluster{where}.", flush=True)
        # In a thread: a terminal that stops reading must not stop the cluster.
        arguments = (plan.log("supervisor").parent, going_down)
        threading.Thread(target=_show_logs, args=arguments, daemon=True, name="up.logs").start()
        checked = (plan, status["nodes"])
        threading.Thread(target=warn_about_daemons, args=checked, daemon=True).start()
        after_up(plan)

    try:
        end = supervise(
            plan,
            directory,
            on_progress=lambda step: progress.step(*step),
            until_usable=until_usable,
            on_up=on_up,
            on_down=going_down.set,
            lifetime=lifetime,
            retention=retention,
            signals=signals,
            dashboard=with_feeds,
            private_descriptors=lifetime.descriptors(),
        )
    finally:
        progress.finish()
    result = f"{'stopped' if end.notice else 'down'}{where}"
    print(f"cluster {plan.spec.name!r} is {result}" + (f": {end.reason}" if end.reason else ""))
    if end.notice:
        print(end.notice)
    if not was_up and signals.first == signal.SIGINT:
        raise KeyboardInterrupt
    return 0


def _show_logs(folder: Path, stop: threading.Event) -> None:
    """Copy new log lines of all components to stderr until ``stop`` is set."""
    logs = LogLines(folder, new_only=True)
    while not stop.wait(LOG_POLL_S):
        new = logs.read()
        lines = list(itertools.islice(new, MAX_LINES_PER_POLL))
        if more := sum(1 for _ in new):
            command = Command("podwire logs", (), folder.parent.name)
            lines.append(f"… {more} more lines, see '{command}'")
        text = "".join(f"{line}\n" for line in lines).encode()
        # Not with sys.stderr: while a stopped terminal blocks the write, its lock would be held.
        with contextlib.suppress(OSError):
            os.write(STDERR, text)


def _exit_on_signal(number: int, frame: object) -> NoReturn:
    raise SystemExit(128 + number)
