"""All that works with a running cluster of another version: ``stop``, ``down`` and ``status``.

People install a release before they stop their clusters.  No other module knows what a process of
another version sends, and this one relies only on what every release since 0.1.0 does.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from typing import TYPE_CHECKING, Any

from podwire.cluster.spec.names import CONTROL_SUFFIX
from podwire.cluster.state.contents import ROSTER
from podwire.cluster.state.switches import ask, find_etcd_switch
from podwire.emulator.base.commands import in_terminal, suggest_restart
from podwire.emulator.base.control_frames import OtherVersionError
from podwire.emulator.base.control_methods import ServerMethod, SupervisorMethod
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.open_files import allow_connections
from podwire.emulator.host.sockets.control import ControlClient

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    from podwire.cluster.state.directory import ClusterDirectory
    from podwire.emulator.host.control.supervisor_messages import ComponentStatus


def with_remedy(error: OtherVersionError, cluster: ClusterDirectory) -> OtherVersionError:
    """Return the error of a process as that of its cluster, with the way to restart it."""
    from podwire.cluster.state.start_records import compose_command  # slow to import

    if cluster.is_held_by_up():
        with in_terminal(cluster.name):
            remedy = f"restart it with '{suggest_restart()}'"
        if (cluster.path / ROSTER).exists():
            remedy += "; stop all of its machines before you start the first one"
    elif command := compose_command(cluster.path, "up", "-d"):
        remedy = f"restart it with '{command}'"
    else:
        remedy = (
            "stop all of its components, including etcd, in their terminals (Ctrl-C) or "
            "containers, and then start them again with this version"
        )
    return OtherVersionError(error.version, f"cluster {cluster.name!r}", remedy)


async def request_shutdown(supervisor: Path, *, keep: bool) -> None:
    """Ask a supervisor to stop its cluster, and with ``keep`` to keep its state."""
    async with ControlClient(str(supervisor), any_version=True) as client:
        if not keep:
            await client.call(SupervisorMethod.DOWN)
            return
        try:
            await client.call(SupervisorMethod.STOP)
        except UsageError:
            # 0.1.0 lacks the method, and deletes the state on every orderly exit.  After SIGKILL
            # the other processes exit by themselves, and the state remains.
            status = await client.call(SupervisorMethod.STATUS)
            with contextlib.suppress(ProcessLookupError):
                os.kill(status["supervisor"]["pid"], signal.SIGKILL)


async def read_status(cluster: ClusterDirectory, timeout_s: float) -> dict[str, Any]:
    """Return the status document as far as the cluster's processes report it themselves."""
    if not cluster.is_held_by_up():
        return await _status_of_components(cluster, timeout_s)
    if status := await _status_at(cluster.supervisor_socket, timeout_s):
        return status
    raise PodwireError(f"the supervisor of cluster {cluster.name!r} no longer responds")


def components_in(status: dict[str, Any]) -> list[ComponentStatus]:
    """Return the entries in a result of ``read_status``; only their ``name`` is certain."""
    machines = (each for key in ("nodes", "clients", "routers") for each in status.get(key, ()))
    return [status["etcd"], status["controlplane"], *machines]


def table_of(components: Iterable[ComponentStatus]) -> list[list[str]]:
    """Return the heading and the rows of ``podwire status`` for such entries."""
    rows = [["COMPONENT", "IP", "PID", "READY"]]
    for entry in components:
        ready = "-" if "ready" not in entry else "yes" if entry["ready"] else "no"
        pid = entry.get("pid") or entry.get("remote_pid") or "-"
        rows.append([entry["name"], entry.get("ip") or "-", str(pid), ready])
    return rows


async def _status_of_components(cluster: ClusterDirectory, timeout_s: float) -> dict[str, Any]:
    names = sorted({"controlplane", *(p.stem for p in cluster.sockets.glob(f"*{CONTROL_SUFFIX}"))})
    allow_connections(len(names))
    sockets = (cluster.sockets / f"{name}{CONTROL_SUFFIX}" for name in names)
    responses = await asyncio.gather(*(_status_at(path, timeout_s) for path in sockets))
    entries = {
        name: {"ready": False, **response, "name": name}
        for name, response in zip(names, responses, strict=True)
    }
    reported = {key: value for response in responses for key, value in response.items()}
    return {
        "name": cluster.name,
        "up": all(entry["ready"] for entry in entries.values()),
        "directory": str(cluster.path),
        "kubeconfig": str(cluster.path / "kubeconfig"),
        "network": reported.get("network", ""),
        "supervisor": None,
        "etcd": await _status_of_etcd(reported.get("etcd_endpoints", []), timeout_s),
        "controlplane": entries.pop("controlplane"),
        "nodes": [*entries.values()],
    }


async def _status_of_etcd(endpoints: list[str], timeout_s: float) -> dict[str, Any]:
    """Return etcd's entry; only a ``podwire etcd`` with this home has a process."""
    entry: dict[str, Any] = {"name": "etcd", "endpoints": endpoints}
    if switch := find_etcd_switch(endpoints):
        state = None
        with contextlib.suppress(TimeoutError):
            state = await asyncio.wait_for(ask(switch), timeout_s)
        entry |= {"ready": state is not None, **(state or {})}
    return entry


async def _status_at(control: Path, timeout_s: float) -> dict[str, Any]:
    """Return a process's own status, which is empty if it does not respond."""
    with contextlib.suppress(PodwireError, OSError):
        async with (
            asyncio.timeout(timeout_s),
            ControlClient(str(control), any_version=True) as client,
        ):
            return dict(await client.call(ServerMethod.STATUS))
    return {}
