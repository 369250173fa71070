"""Shared by the subcommands that run one component in a terminal (``controlplane``, ``node``).

Such components find each other through one directory, so they need the same ``PODWIRE_HOME`` and
cluster name.  The control plane writes credentials there and nodes wait for them.  Every component
has its control socket in ``run/``, where ``podwire status`` and other subcommands find it.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import sys
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.cli.components.etcd_access import add_etcd_access_options, etcd_access
from podwire.emulator.cli.components.fault_switch import FaultSwitch
from podwire.emulator.cli.lifecycle.up import (
    NAME_HELP,
    add_file_argument,
    add_flag,
    name_file_in_errors,
    name_override,
    read_file,
)
from podwire.emulator.cluster.spec.conflicts import pool_overlap
from podwire.emulator.cluster.spec.names import CONTROL_SUFFIX
from podwire.emulator.cluster.spec.plan import make_plan, preferred_range
from podwire.emulator.cluster.spec.request import Request
from podwire.emulator.cluster.state.directory import ClusterDirectory
from podwire.emulator.cluster.state.home import cluster_directory
from podwire.emulator.cluster.state.stored import read_record
from podwire.emulator.cluster.state.switches import switch_of
from podwire.emulator.cluster.supervisor.lifetime import CHECK_INTERVAL_S
from podwire.emulator.cluster.supervisor.process import run_component
from podwire.emulator.host.control.client import ServerClient
from podwire.emulator.host.sockets.health import answering_health_checks
from podwire.emulator.net.addr import is_port, parse_ip

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator, Sequence
    from pathlib import Path

    from podwire.emulator.cli.components.recorder import Recorder
    from podwire.emulator.cluster.spec.plan import ClusterPlan
    from podwire.emulator.cluster.supervisor.process import Component
    from podwire.emulator.host.role import RoleEnv

DEFAULT_ETCD: Final = "http://127.0.0.1:2379"


def add_cluster_options(parser: argparse.ArgumentParser) -> None:
    """Add the cluster file and the real addresses of etcd and the API server."""
    add_file_argument(parser)
    parser.add_argument("--cluster", metavar="NAME", help=NAME_HELP)
    add_flag(parser, "network")
    add_flag(parser, "ip_family")
    parser.add_argument(
        "--etcd-endpoints",
        metavar="URLS",
        default=DEFAULT_ETCD,
        help=f"comma-separated URLs of etcd (default: {DEFAULT_ETCD})",
    )
    add_etcd_access_options(parser)
    add_flag(parser, "is_open")
    parser.add_argument(
        "--server",
        metavar="HOST[:PORT]",
        help="host address of the API server (default: derived from the cluster's name)",
    )


def cluster_plan(args: argparse.Namespace) -> ClusterPlan:
    """The plan of a cluster whose components are started one by one; writes nothing."""
    text = read_file(args.file)
    # A component restarts by executing its command again, and then needs the password.
    endpoints, access = _endpoints(args.etcd_endpoints), etcd_access(args, keeps_variable=True)
    name = name_override(args.cluster, args.file, text)
    request = Request(
        text,
        name,
        network=args.network,
        etcd_endpoints=endpoints,
        etcd_access=access,
        is_open=args.is_open,
        ip_family=args.ip_family,
    )
    with name_file_in_errors(args.file):
        spec = request.spec()
    _reject_real_control_plane(spec.name)
    if overlap := pool_overlap(spec):
        print(f"podwire: warning: {overlap}", file=sys.stderr, flush=True)
    plan = make_plan(spec, cluster_directory(spec.name), preferred_range(spec.name))
    if args.server is not None:
        host, port = _server(args.server, plan.api_port)
        plan = dataclasses.replace(plan, api_host=host, api_port=port)
    return plan


def _reject_real_control_plane(name: str) -> None:
    """Raise UsageError if the directory belongs to a cluster of ``podwire up --kubernetes``."""
    record = read_record(cluster_directory(name))
    if record is not None and record.request.kubernetes:
        raise UsageError(
            f"cluster {name!r} has a real control plane (--kubernetes), so its components cannot "
            "run separately; give this one another name with --cluster"
        )


@contextlib.contextmanager
def join_cluster(
    plan: ClusterPlan, component: str, *hosts: str
) -> Iterator[tuple[ClusterPlan, ClusterDirectory]]:
    """Lock the cluster's directory for ``component``; its other components may hold it too.

    Also locks the cluster's loopback range of loopback addresses in the same way if one of
    ``hosts``, the addresses this component uses, is in it.  Yields the plan with the directory of
    the control sockets. Raises UsageError if ``podwire up`` runs this cluster, or another cluster
    uses the addresses.
    """
    directory = ClusterDirectory(plan.spec.name)
    try:
        directory.join([component, *plan.spec.components()])
        if any(map(plan.has_address, hosts)):
            directory.share_range(plan.loopback_range)
        yield dataclasses.replace(plan, sockets=directory.sockets), directory
    finally:
        directory.leave()


def _endpoints(text: str) -> tuple[str, ...]:
    """The URLs of ``--etcd-endpoints``; raises UsageError if one is invalid."""
    found = tuple(filter(None, text.split(",")))
    for url in found:
        scheme, separator, rest = url.partition("://")
        host, _, port = rest.rstrip("/").rpartition(":")
        if not separator or scheme not in ("http", "https") or not host or not is_port(port):
            raise UsageError(
                f"--etcd-endpoints must have the form http(s)://HOST:PORT, got {url!r}"
            )
    if not found:
        raise UsageError("--etcd-endpoints needs at least one URL")
    return found


def _server(text: str, default_port: int) -> tuple[str, int]:
    host, colon, port = text.partition(":")
    if not host or "/" in text or (colon and not is_port(port)):
        raise UsageError(f"--server must have the form HOST or HOST:PORT, got {text!r}")
    return host, int(port) if colon else default_port


def check_ip(flag: str, text: str) -> str:
    """Return ``text`` if it is an IPv4 address, else raise UsageError that names the flag."""
    try:
        parse_ip(text)
    except UsageError as error:
        raise UsageError(f"{flag}: {error}") from None
    return text


def run_in_terminal(
    component: Component, name: str, directory: ClusterDirectory, command_line: Sequence[str]
) -> int:
    """Run a component until Ctrl-C or until its directory is removed; its log goes to stderr."""

    def failed(error: str) -> None:
        """Do nothing: the log has the error already."""

    async def run(env: RoleEnv) -> None:
        is_ready = asyncio.Event()

        def ready(info: str) -> None:
            is_ready.set()
            env.on_ready(info)

        with FaultSwitch(name, command_line, env.log, directory) as switch:
            recorder = switch.listen(switch_of(directory.path, name))
            own_env = dataclasses.replace(env, on_ready=ready, before_halt=switch.take_effect)
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(_check_directory(directory), name="directory")]
                if recorder is not None:
                    control = directory.sockets / f"{name}{CONTROL_SUFFIX}"
                    recording = _record_status(recorder, control, is_ready)
                    tasks.append(group.create_task(recording, name="record"))
                await component(own_env)
                for task in tasks:
                    task.cancel()

    component_with_health = answering_health_checks(run)
    return run_component(
        component_with_health, name=name, on_ready=lambda _: None, on_failed=failed
    )


async def _check_directory(directory: ClusterDirectory) -> None:
    """Raise UsageError when the directory is removed: no subcommand could find the component."""
    while True:
        await asyncio.sleep(CHECK_INTERVAL_S)
        if not directory.exists():
            raise UsageError(f"{directory.path} was removed while this process was running")


async def _record_status(recorder: Recorder, control: Path, is_ready: asyncio.Event) -> None:
    """Store the component's status until it is ready, for the time when it cannot respond."""
    was_ready = False
    while not was_ready:
        with contextlib.suppress(TimeoutError):
            was_ready = await asyncio.wait_for(is_ready.wait(), CHECK_INTERVAL_S)
        with contextlib.suppress(PodwireError, OSError):
            async with ServerClient(control) as client:
                recorder.remember(await client.status())
