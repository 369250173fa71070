"""Runs a cluster's supervisor in the background, and waits until the cluster is up."""

from __future__ import annotations

import contextlib
import json
import os
import socket
import time
from typing import TYPE_CHECKING, Any, Final

from podwire.cli.lifecycle.next_steps import next_steps, warn_about_daemons
from podwire.cluster.supervisor.caller import waiting_caller
from podwire.emulator.base.errors import PodwireError, UsageError

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Iterable

    from podwire.cli.lifecycle.progress import Progress
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.state.directory import ClusterDirectory
    from podwire.cluster.state.retention import RetentionPolicy
    from podwire.cluster.supervisor.caller import Caller
    from podwire.cluster.supervisor.lifetime import Lifetime
    from podwire.cluster.supervisor.startup import Step
    from podwire.cluster.supervisor.stop_signals import StopSignals
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus

STDOUT: Final = 1
STDERR: Final = 2


def abort_start(directory: ClusterDirectory, retention: RetentionPolicy) -> None:
    """Undo a start before any process runs: keep a resumed directory, and remove a new one."""
    if retention.is_resumed:
        directory.leave()
    else:
        directory.remove()


def run_detached(
    plan: ClusterPlan,
    directory: ClusterDirectory,
    lifetime: Lifetime,
    retention: RetentionPolicy,
    signals: StopSignals,
    progress: Progress,
    started_at: float,
    until_usable: Callable[[], Coroutine[Any, Any, None]],
) -> int:
    """Fork the supervisor into its own session and wait until the cluster is up or has failed.

    If this process exits or gets a signal before that, the supervisor stops the cluster.  The
    supervisor decides which came first: once it has reported that it is up, the command succeeds,
    and a signal only ends ``until_usable``.
    """
    if (caller := waiting_caller()) is not None:
        return _supervise_here(plan, directory, lifetime, retention, signals, caller)
    from podwire.cluster.supervisor.zygote import fork

    ours, theirs = socket.socketpair()
    try:
        pid = fork()
    except PodwireError:
        abort_start(directory, retention)
        raise
    if pid == 0:
        ours.close()
        status = 1
        try:
            directory.name_holder()
            status = _supervisor_process(plan, directory, lifetime, retention, signals, theirs)
        finally:
            os._exit(status)
    theirs.close()

    def abort(number: int) -> None:
        with contextlib.suppress(OSError):  # the supervisor has exited
            ours.shutdown(socket.SHUT_WR)

    with ours, ours.makefile() as lines, signals.notifying(abort):
        try:
            nodes = _wait_until_up(lines, progress)
        except PodwireError:
            if signals.first is not None:
                with contextlib.suppress(ChildProcessError):
                    os.waitpid(pid, 0)  # it exits when nothing of the cluster is left
                signals.raise_if_received()
            raise
    with contextlib.suppress(KeyboardInterrupt, SystemExit):
        signals.run(until_usable())
    took_s = time.monotonic() - started_at
    print(next_steps(plan, lifetime, took_s, is_resumed=retention.is_resumed), end="", flush=True)
    warn_about_daemons(plan, nodes)
    return 0


def _supervise_here(
    plan: ClusterPlan,
    directory: ClusterDirectory,
    lifetime: Lifetime,
    retention: RetentionPolicy,
    signals: StopSignals,
    caller: Caller,
) -> int:
    """Run the supervisor, and notify the caller when the cluster is up; errors are raised.

    The output is then the cluster's status.
    """
    from podwire.cluster.launch import supervise
    from podwire.map.feeds import with_feeds

    os.setsid()
    streams = [os.dup(number) for number in (STDOUT, STDERR)]
    _write_to_log(plan)

    def on_up(status: ClusterStatus) -> None:
        os.write(streams[0], json.dumps(status).encode())
        caller.notify(0)

    try:
        end = supervise(
            plan,
            directory,
            on_progress=lambda step: None,
            on_up=on_up,
            lifetime=lifetime,
            retention=retention,
            signals=signals,
            dashboard=with_feeds,
            private_descriptors=(caller.answers, *streams, *lifetime.descriptors()),
        )
    finally:
        for stream, number in zip(streams, (STDOUT, STDERR), strict=True):
            os.dup2(stream, number)
    if not caller.is_notified:
        raise PodwireError(_not_up(plan, end.reason))
    return 0


def _not_up(plan: ClusterPlan, reason: str | None) -> str:
    """Explain why a cluster stopped before it was up."""
    return f"cluster {plan.spec.name!r} failed to start: {reason or 'it was shut down'}"


def _write_to_log(plan: ClusterPlan) -> None:
    """Redirect stdout and stderr to the supervisor's log, and stdin to /dev/null."""
    null = os.open(os.devnull, os.O_RDONLY)
    log = os.open(plan.log("supervisor"), os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
    os.dup2(null, 0)
    os.dup2(log, STDOUT)
    os.dup2(log, STDERR)
    os.close(null)
    os.close(log)


def _wait_until_up(lines: Iterable[str], progress: Progress) -> list[ComponentStatus]:
    """Read the supervisor's messages, JSON lines, until the cluster is up; return its nodes."""
    for line in lines:
        message: dict[str, Any] = json.loads(line)
        if "step" in message:
            progress.step(*message["step"])
        elif "up" in message:
            progress.finish()
            return list(message["nodes"])
        elif "error" in message:
            progress.finish()
            raise (
                UsageError(message["error"]) if message["usage"] else PodwireError(message["error"])
            )
    progress.finish()
    raise PodwireError("the supervisor exited during startup; the host may be out of memory")


def _supervisor_process(
    plan: ClusterPlan,
    directory: ClusterDirectory,
    lifetime: Lifetime,
    retention: RetentionPolicy,
    signals: StopSignals,
    terminal: socket.socket,
) -> int:
    """Run the forked supervisor; ``terminal`` is its connection to ``_wait_until_up``."""
    os.setsid()
    _write_to_log(plan)

    def send(message: dict[str, Any]) -> None:
        # Fails if the process that waits for the cluster has exited.
        with contextlib.suppress(OSError):
            terminal.sendall(json.dumps(message).encode() + b"\n")

    def on_progress(step: Step) -> None:
        send({"step": step})

    def on_up(status: ClusterStatus) -> None:
        send({"up": True, "nodes": status["nodes"] if plan.spec.system_pods else []})
        terminal.close()

    from podwire.cluster.launch import supervise
    from podwire.map.feeds import with_feeds

    try:
        end = supervise(
            plan,
            directory,
            on_progress=on_progress,
            on_up=on_up,
            lifetime=lifetime,
            retention=retention,
            signals=signals,
            dashboard=with_feeds,
            private_descriptors=(terminal.fileno(), *lifetime.descriptors()),
            abort_descriptor=terminal.fileno(),
        )
        # Received only if the cluster stopped before it was up.
        send({"error": _not_up(plan, end.reason), "usage": False})
    except PodwireError as error:
        send({"error": str(error), "usage": isinstance(error, UsageError)})
        return 1
    except Exception as error:  # a bug in Podwire: show it, since the log has been removed
        send({"error": f"{type(error).__name__}: {error}", "usage": False})
        raise
    return 0
