"""Shared by the subcommands that run one component in a terminal (``controlplane``, ``node``).

Such components find each other through one directory, so they need the same ``PODWIRE_HOME`` and
cluster name.  The control plane writes credentials there and nodes wait for them.  Every component
has its control socket in ``run/``, where ``podwire status`` and other subcommands find it.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from typing import TYPE_CHECKING

from podwire.cli.components.fault_switch import FaultSwitch
from podwire.cluster.spec.names import CONTROL_SUFFIX
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.switches import switch_of
from podwire.cluster.supervisor.lifetime import CHECK_INTERVAL_S
from podwire.cluster.supervisor.process import run_component
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.client import ServerClient
from podwire.emulator.host.sockets.health import answering_health_checks
from podwire.emulator.net.addr import parse_ip

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator, Sequence
    from pathlib import Path

    from podwire.cli.components.recorder import Recorder
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.emulator.host.role import RoleEnv


@contextlib.contextmanager
def join_cluster(
    plan: ClusterPlan, component: str, *hosts: str
) -> Iterator[tuple[ClusterPlan, ClusterDirectory]]:
    """Lock the cluster's directory for ``component``; its other components may hold it too.

    Also locks the cluster's loopback range if it contains one of the component's ``hosts``.  Yields
    the plan with the directory of the control sockets.  Raises UsageError if ``podwire up`` runs
    this cluster, or another cluster uses the addresses.
    """
    directory = ClusterDirectory(plan.spec.name)
    try:
        directory.join([component, *plan.spec.components()])
        if any(map(plan.has_address, hosts)):
            directory.share_range(plan.loopback_range)
        yield dataclasses.replace(plan, sockets=directory.sockets), directory
    finally:
        directory.leave()


def check_ip(flag: str, text: str) -> str:
    """Return ``text`` if it is an IPv4 address, else raise UsageError that names the flag."""
    try:
        parse_ip(text)
    except UsageError as error:
        raise UsageError(f"{flag}: {error}") from None
    return text


def run_in_terminal(
    component: Callable[[RoleEnv, FaultSwitch], Awaitable[None]],
    name: str,
    directory: ClusterDirectory,
    command_line: Sequence[str],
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
                await component(own_env, switch)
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
