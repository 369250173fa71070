"""podwire up: start a cluster, in the foreground or detached."""

from __future__ import annotations

import argparse
import contextlib
import itertools
import json
import os
import signal
import socket
import sys
import threading
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, NoReturn

from podwire.agents import networks
from podwire.emulator.base.eras import ERAS
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.base.imports import importing
from podwire.emulator.base.interrupts import interrupts_deferred
from podwire.emulator.base.open_files import check_limit
from podwire.emulator.cli.components.etcd_access import add_etcd_access_options, etcd_access
from podwire.emulator.cli.lifecycle.progress import Progress
from podwire.emulator.cli.log_lines import LogLines
from podwire.emulator.cluster.spec.cluster_file import CONTROL_TRAFFIC
from podwire.emulator.cluster.spec.kind_origin import takeover_notice
from podwire.emulator.cluster.spec.request import Request, with_absolute_files
from podwire.emulator.cluster.state.directory import DISPOSABLE, ClusterDirectory
from podwire.emulator.cluster.state.resuming import RetentionPolicy, Start
from podwire.emulator.cluster.state.stored import (
    has_state,
    how_to_go_on,
    open_directory,
    read_record,
    reject_existing,
    with_changed_nodes,
)
from podwire.emulator.cluster.supervisor.caller import waiting_caller
from podwire.emulator.cluster.supervisor.capacity import find_capacity, shortage
from podwire.emulator.cluster.supervisor.lifetime import Lifetime, parse_ttl
from podwire.emulator.cluster.supervisor.watched_process import parent_process

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from pathlib import Path

    from podwire.emulator.cluster.spec.cluster_file import ClusterSpec
    from podwire.emulator.cluster.spec.plan import ClusterPlan
    from podwire.emulator.cluster.supervisor.caller import Caller
    from podwire.emulator.cluster.supervisor.starting import Step
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus

# How often new log lines are printed in the foreground, and how many each time: a person must be
# able to follow them, even if a hundred nodes log at the same time.
LOG_POLL_S: Final = 0.5
MAX_LINES_PER_POLL: Final = 20
STDOUT: Final = 1
STDERR: Final = 2
# Signals that interrupt a command that waits for a cluster.
INTERRUPTS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "file",
        nargs="?",
        metavar="cluster.yaml",
        help="the cluster file; options override its fields (default: none)",
    )
    parser.add_argument(
        "--preset",
        metavar="NAME",
        help=f"use a built-in cluster file instead: {', '.join(networks.PRESETS)}",
    )
    parser.add_argument(
        "--name", help="name of the cluster (default: the cluster file's, or podwire)"
    )
    parser.add_argument(
        "--nodes", type=int, metavar="N", help="number of nodes (default: the cluster file's, or 3)"
    )
    parser.add_argument(
        "--clients",
        type=int,
        metavar="N",
        help="number of machines outside the cluster, client-0 and so on (default: the cluster "
        "file's, or 0)",
    )
    parser.add_argument(
        "--zones",
        type=_zones,
        metavar="N[:DELAY]",
        help="number of zones that the nodes are assigned to in turn, and optionally the latency "
        "between zones, such as 2:10ms (default: the cluster file's, or none)",
    )
    parser.add_argument(
        "--network",
        metavar="NAME",
        help=f"pod network: {', '.join(networks.NAMES)} (default: the cluster file's, or "
        f"{networks.DEFAULT})",
    )
    parser.add_argument(
        "--pod-cidr",
        metavar="PREFIX",
        help="address range for pods, such as 10.244.0.0/16 (default: the cluster file's, or the "
        "pod network's)",
    )
    parser.add_argument(
        "--etcd-endpoints",
        metavar="URLS",
        help="comma-separated URLs of an external etcd (default: start the built-in etcd)",
    )
    add_etcd_access_options(parser)
    add_open_option(parser)
    parser.add_argument(
        "--era",
        choices=tuple(ERAS),
        help="emulate the node software of this period (default: the cluster file's, or modern)",
    )
    parser.add_argument(
        "--no-dns", dest="dns", action="store_false", default=None, help="do not run cluster DNS"
    )
    parser.add_argument(
        "--rbac",
        action="store_true",
        help="enforce RBAC roles and bindings (default: authenticated clients may do everything)",
    )
    parser.add_argument(
        "--system-pods",
        action="store_true",
        help="run kube-proxy and the network's daemons as DaemonSets, with logs and ConfigMaps",
    )
    parser.add_argument(
        "--images",
        type=_fields,
        metavar="FIELD=VALUE,...",
        help="override fields of the cluster file's images, such as source=local, or "
        "unknown=stand-in to replace unavailable images with idle stand-ins",
    )
    parser.add_argument(
        "--timings",
        type=_fields,
        metavar="FIELD=VALUE,...",
        help="override fields of the cluster file's timings, such as notReadyAfter=2s",
    )
    parser.add_argument(
        "--control-traffic",
        choices=CONTROL_TRAFFIC,
        help="how nodes reach the API server and etcd: over the emulated network (emulated), or "
        "over host sockets (host), which starts faster (default: auto, which is emulated for up "
        "to 5 nodes)",
    )
    parser.add_argument(
        "--fresh",
        action="store_true",
        help="delete a stopped cluster of this name and start an empty one (default: resume it)",
    )
    parser.add_argument(
        "--only-new", action="store_true", help="fail if a stopped cluster has this name"
    )
    parser.add_argument(
        "-d",
        "--detach",
        action="store_true",
        help="run in the background, and return when the cluster is ready",
    )
    add_lifetime_options(parser)


def _zones(text: str) -> int | dict[str, Any]:
    count, colon, delay = text.partition(":")
    try:
        return {"count": int(count), "delay": delay} if colon else int(count)
    except ValueError:
        raise argparse.ArgumentTypeError(f"expected N or N:DELAY, got {text!r}") from None


def _fields(text: str) -> dict[str, Any]:
    """Parse ``FIELD=VALUE,...``, or a JSON object, whose values can also be lists."""
    try:
        if text.startswith("{"):
            return dict(json.loads(text))
        return dict(each.split("=", 1) for each in text.split(","))
    except ValueError:
        raise argparse.ArgumentTypeError(
            f"expected FIELD=VALUE,... or a JSON object, got {text!r}"
        ) from None


def add_open_option(parser: argparse.ArgumentParser) -> None:
    """Add the option that turns the guard off."""
    parser.add_argument(
        "--open",
        action="store_true",
        help="allow other users of the host to connect to etcd and the other unauthenticated ports",
    )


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


def run(args: argparse.Namespace) -> int:
    started_at = time.monotonic()
    with importing("podwire.agents.pod_network"):
        request, spec = request_of(args)
    return run_cluster(
        request,
        spec,
        args,
        started_at,
        fresh=args.fresh,
        detach=args.detach,
        only_new=args.only_new,
    )


def open_for(
    directory: ClusterDirectory, request: Request, spec: ClusterSpec, *, fresh: bool
) -> tuple[Start, str]:
    """``open_directory``, with a notice if ``podwire kind`` loses the stored cluster."""
    stored = read_record(directory.path) if not fresh and has_state(directory.path) else None
    start, said = open_directory(directory, spec, fresh=fresh)
    if stored is None:
        return start, said
    notice = takeover_notice(spec.name, stored.request, request, is_renamed=start is Start.ASIDE)
    return start, f"{said}\n{notice}".strip()


def run_cluster(
    request: Request,
    spec: ClusterSpec,
    args: argparse.Namespace,
    started_at: float,
    *,
    fresh: bool,
    detach: bool,
    only_new: bool = False,
) -> int:
    """Start the cluster ``spec``; ``args`` has the options of ``add_lifetime_options``.

    ``request`` is what it was made from; ``started_at`` is when the command began.
    """
    # Clean up on these signals, too, until the supervisor installs its own handlers.
    signal.signal(signal.SIGTERM, _exit_on_signal)
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # as nohup sets it
        signal.signal(signal.SIGHUP, _exit_on_signal)
    parent = parent_process() if args.with_parent else None
    lifetime = Lifetime(None if args.ttl is None else parse_ttl(args.ttl), parent)
    check_limit(len(spec.machines))
    count = len(spec.nodes)
    lack = shortage(len(spec.machines), find_capacity(), spec.network.mesh_bytes(count))
    for warning in filter(None, (spec.network.size_warning(count), lack)):
        print(f"podwire: {warning}", file=sys.stderr, flush=True)
    directory = ClusterDirectory(spec.name)
    retention: RetentionPolicy | None = None
    try:
        # An aborted start leaves no lock and no directory.
        with interrupts_deferred():
            directory.lock()
            if only_new:
                reject_existing(directory.path)
            start, said = open_for(directory, request, spec, fresh=fresh)
            if start is Start.RESUMED:
                request = with_changed_nodes(directory.path, request)
                spec = request.spec()
            retention = RetentionPolicy(
                in_foreground=not detach,
                is_resumed=start is Start.RESUMED,
                is_disposable=fresh and args.with_parent,
            )
        if said:
            # 'podwire start | head -1' has read enough, but wants the cluster.
            with contextlib.suppress(BrokenPipeError):
                print(said, flush=True)
        with interrupts_deferred(), importing("podwire.emulator.cluster.supervisor.launch"):
            from podwire.emulator.cluster.supervisor.launch import prepare, supervise

        plan = prepare(spec, directory, request)
        if retention.is_disposable:
            plan = replace(plan, is_disposable=True)
            (directory.path / DISPOSABLE).touch()
        if detach:
            signal.pthread_sigmask(signal.SIG_BLOCK, INTERRUPTS)
    except BaseException:
        if retention is not None:
            _give_up(directory, retention)
        raise
    progress = Progress()
    if detach:
        return _detached(plan, directory, lifetime, retention, progress, started_at)

    going_down = threading.Event()

    def on_up(status: ClusterStatus) -> None:
        progress.finish()
        print(_next_steps(plan, lifetime, time.monotonic() - started_at))
        print("Press Ctrl-C to stop and remove the cluster.", flush=True)
        # In a thread: a terminal that stops reading must not stop the cluster.
        arguments = (plan.log("supervisor").parent, going_down)
        threading.Thread(target=_show_logs, args=arguments, daemon=True, name="up.logs").start()
        checked = (plan, status["nodes"])
        threading.Thread(target=_warn_about_daemons, args=checked, daemon=True).start()

    try:
        end = supervise(
            plan,
            directory,
            on_progress=lambda step: progress.step(*step),
            on_up=on_up,
            on_down=going_down.set,
            lifetime=lifetime,
            retention=retention,
            private_descriptors=lifetime.descriptors(),
        )
    finally:
        progress.finish()
    print(f"cluster {spec.name!r} is down" + (f": {end.reason}" if end.reason else ""))
    if end.is_kept:
        print(how_to_go_on(directory.path))
    return 0


def _give_up(directory: ClusterDirectory, retention: RetentionPolicy) -> None:
    """Leave the directory as it was: nothing has been started."""
    if retention.is_resumed:
        directory.leave()
    else:
        directory.remove()


def _show_logs(folder: Path, stop: threading.Event) -> None:
    """Copy new log lines of all components to stderr until ``stop`` is set."""
    logs = LogLines(folder, new_only=True)
    while not stop.wait(LOG_POLL_S):
        new = logs.read()
        lines = list(itertools.islice(new, MAX_LINES_PER_POLL))
        if more := sum(1 for _ in new):
            lines.append(f"… {more} more lines, see 'podwire logs'")
        text = "".join(f"{line}\n" for line in lines).encode()
        # Not with sys.stderr: while a stopped terminal blocks the write, its lock would be held.
        with contextlib.suppress(OSError):
            os.write(STDERR, text)


def _exit_on_signal(number: int, frame: object) -> NoReturn:
    raise SystemExit(128 + number)


def request_of(args: argparse.Namespace) -> tuple[Request, ClusterSpec]:
    """The cluster file with the options, and what they mean; a UsageError names the file."""
    if args.preset is not None and args.file is not None:
        raise UsageError("--preset cannot be combined with a cluster file")
    text = (
        read_file(args.file) if args.preset is None else networks.preset_text(args.preset, args.era)
    )
    endpoints = tuple(filter(None, (args.etcd_endpoints or "").split(",")))
    request = Request(
        text,
        args.name,
        args.nodes,
        args.network,
        args.pod_cidr,
        endpoints,
        with_absolute_files(etcd_access(args)),
        args.open,
        args.dns,
        args.era,
        args.rbac,
        args.control_traffic,
        args.clients,
        args.zones,
        system_pods=args.system_pods,
        timings=args.timings,
        images=args.images,
    )
    with name_file_in_errors(args.file):
        return request, request.spec()


def read_file(path: str | None) -> str | None:
    """The text of a cluster file, None without a path; a UsageError names the file."""
    if path is None:
        return None
    text = read_text_file(path)
    from podwire.emulator.base.files.yamltext import repeated_key

    if where := repeated_key(text):
        print(f"podwire: {path}: {where}; the last value is used", file=sys.stderr)
    return text


@contextlib.contextmanager
def name_file_in_errors(path: str | None) -> Iterator[None]:
    """Put the name of the cluster file in front of the messages of UsageErrors."""
    try:
        yield
    except UsageError as error:
        if path is None:
            raise
        raise UsageError(f"{path}: {error}") from None


def _warn_about_daemons(plan: ClusterPlan, nodes: list[ComponentStatus]) -> None:
    """A cluster starts even if its system pods do not, so that the user can repair them."""
    if plan.spec.system_pods:
        from podwire.emulator.cli.lifecycle.health import warn_about_nodes

        warn_about_nodes([node.copy() for node in nodes])


def _next_steps(plan: ClusterPlan, lifetime: Lifetime, took_s: float) -> str:
    from podwire.emulator.cluster.client import kubectl_lookup

    name = "" if plan.spec.name == "podwire" else f" --name {plan.spec.name}"
    first = plan.nodes[0]
    sizes = {"node": len(plan.spec.nodes), "client": len(plan.spec.clients)}
    count = " and ".join(f"{n} {word}{'s' * (n != 1)}" for word, n in sizes.items() if n)
    network = plan.spec.network
    hints = "".join(f"  {line}\n" for line in network.hints(plan.network_status(first)))
    advice = kubectl_lookup.advice()
    kubectl = "kubectl" if advice is None else f"podwire kubectl{name}"
    notes = "".join(f"\n{note}\n" for note in (advice, lifetime.description()) if note)
    return (
        f"Cluster {plan.spec.name!r} is up: {count} in {took_s:.2f} s.\n\n"
        f'  eval "$(podwire env{name})"\n'
        f"  {kubectl} get nodes -o wide\n"
        f"  {kubectl} create deployment web --image=nginx --replicas=3\n"
        f"  {kubectl} expose deployment web --port=80 --type=NodePort\n"
        f"  curl http://{first.host}:<nodePort>\n"
        f"  podwire exec{name} {first.spec.name} -- ip route\n"
        f"  etcdctl get --prefix {network.etcd_prefix}\n"
        f"{hints}"
        f"  podwire ui{name}   # opens a live map of the network\n"
        f"  podwire stop{name}   # and 'podwire start{name}' resumes it\n"
        f"  podwire down{name}\n{notes}"
    )


def _detached(
    plan: ClusterPlan,
    directory: ClusterDirectory,
    lifetime: Lifetime,
    retention: RetentionPolicy,
    progress: Progress,
    started_at: float,
) -> int:
    """Fork the supervisor into its own session and wait until the cluster is up or has failed.

    If this process exits before that, the supervisor stops the cluster.  INTERRUPTS are blocked:
    from the fork on, an interrupt of this command must find it waiting.
    """
    if (caller := waiting_caller()) is not None:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, INTERRUPTS)
        return _supervise_here(plan, directory, lifetime, retention, caller)
    from podwire.emulator.cluster.supervisor.zygote import fork

    ours, theirs = socket.socketpair()
    try:
        pid = fork()
    except PodwireError:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, INTERRUPTS)
        _give_up(directory, retention)
        raise
    if pid == 0:
        ours.close()
        status = 1
        try:
            signal.pthread_sigmask(signal.SIG_UNBLOCK, INTERRUPTS)
            directory.name_holder()
            status = _supervisor_process(plan, directory, lifetime, retention, theirs)
        finally:
            os._exit(status)
    theirs.close()
    with ours, ours.makefile() as lines:
        try:
            signal.pthread_sigmask(signal.SIG_UNBLOCK, INTERRUPTS)
            return _wait_until_up(lines, plan, lifetime, progress, started_at)
        except (KeyboardInterrupt, SystemExit):
            progress.finish()
            ours.shutdown(socket.SHUT_WR)
            for _ in lines:
                """The supervisor closes the socket when nothing of the cluster is left."""
            raise


def _supervise_here(
    plan: ClusterPlan,
    directory: ClusterDirectory,
    lifetime: Lifetime,
    retention: RetentionPolicy,
    caller: Caller,
) -> int:
    """Run the supervisor, and notify the caller when the cluster is up; errors are raised.

    The output is then the cluster's status.
    """
    from podwire.emulator.cluster.supervisor.launch import supervise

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
    """Let this process's standard streams be the supervisor's log, and nothing."""
    null = os.open(os.devnull, os.O_RDONLY)
    log = os.open(plan.log("supervisor"), os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
    os.dup2(null, 0)
    os.dup2(log, STDOUT)
    os.dup2(log, STDERR)
    os.close(null)
    os.close(log)


def _wait_until_up(
    lines: Iterable[str],
    plan: ClusterPlan,
    lifetime: Lifetime,
    progress: Progress,
    started_at: float,
) -> int:
    """Read the supervisor's messages, JSON lines, until the cluster is up or has failed."""
    for line in lines:
        message: dict[str, Any] = json.loads(line)
        if "step" in message:
            progress.step(*message["step"])
        elif "up" in message:
            progress.finish()
            took_s = time.monotonic() - started_at
            print(_next_steps(plan, lifetime, took_s), end="", flush=True)
            _warn_about_daemons(plan, message["nodes"])
            return 0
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
    terminal: socket.socket,
) -> int:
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

    from podwire.emulator.cluster.supervisor.launch import supervise

    try:
        end = supervise(
            plan,
            directory,
            on_progress=on_progress,
            on_up=on_up,
            lifetime=lifetime,
            retention=retention,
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
