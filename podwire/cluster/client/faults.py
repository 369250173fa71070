"""Connects the fault injector to a running cluster of processes."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.client.status import (
    HANGING_AFTER_S,
    check_api_server,
    machines_of,
    outage_error,
    status_if_responding,
    supervisor_of,
)
from podwire.cluster.faults.injector import Injector
from podwire.cluster.faults.planner import entries_of
from podwire.cluster.faults.stores import FileStore
from podwire.cluster.state.contents import ATTACHED
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.switches import ask, find_etcd_switch, switch_of
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.supervisor_messages import outages_of

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.cluster.faults.injector import ProcessControl
    from podwire.cluster.faults.targets import ListObjects
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.net.faults import ProcessFault

# How often separately started components are queried while they restart.
POLL_S: Final = 0.1


def injector_of(status: ClusterStatus) -> Injector:
    """Return the injector for the cluster with this status."""
    return Injector(status, *injector_parts(status))


def injector_parts(status: ClusterStatus) -> tuple[FileStore, ProcessControl, ListObjects]:
    """Return the other arguments of ``Injector``."""

    async def list_objects(resource: Resource) -> Sequence[Mapping[str, Any]]:
        check_api_server(status)
        # Importing the client takes longer than all the rest of a command that names only nodes.
        from podwire.emulator.kube.client.config import KubeConfig
        from podwire.emulator.kube.client.rest import RestClient

        async with RestClient(KubeConfig.from_file(status["kubeconfig"])) as client:
            return (await client.list(resource)).items

    processes = _Separate(status) if status["supervisor"] is None else _Supervised(status)
    relay = str(ClusterDirectory(status["name"]).supervisor_socket) if "machine" in status else ""
    return FileStore(Path(status["directory"]), relay), processes, list_objects


def machine_mark(status: ClusterStatus, machine: str) -> Path:
    """Return the file that exists if a machine's latest fault came from an attached test."""
    return Path(status["directory"], ATTACHED, f"failed-{machine}")


def _unmark(status: ClusterStatus, fault: ProcessFault) -> None:
    """Keep the cleanup of attached tests from healing a fault that the user has just injected."""
    if not fault.owner:
        with contextlib.suppress(OSError):
            machine_mark(status, fault.machine).unlink()


def failed_servers(status: ClusterStatus) -> str:
    """Name the failed servers, without which no node becomes ready; "" if both work."""
    servers = (status["etcd"], status["controlplane"])
    failed = (each for each in servers if each.get("fault") or "lost" in each or "outage" in each)
    return " and ".join(each["name"] for each in failed)


class _Separate:
    """Has separately started components apply their own faults; see ``ProcessControl``."""

    def __init__(self, status: ClusterStatus) -> None:
        self._status = status

    async def fail(self, fault: ProcessFault) -> None:
        await self._ask(fault.machine, fail=fault.kind, delay_s=fault.delay_s)
        _unmark(self._status, fault)

    async def heal(self, names: Sequence[str]) -> None:
        await asyncio.gather(*(self._ask(name, heal=True) for name in names))
        while True:
            # No component responds while all of them restart.
            if status := await status_if_responding(self._status["name"]):
                entries = (status["etcd"], status["controlplane"], *machines_of(status))
                ready = {each["name"] for each in entries if each.get("ready") or each.get("fault")}
                # While a server has failed, no node becomes ready, so only etcd is awaited.
                if ready >= {*names} or (failed_servers(status) and ready >= {"etcd"} & {*names}):
                    return
            await asyncio.sleep(POLL_S)

    async def _ask(self, name: str, **request: object) -> None:
        outage = outages_of(self._status).get(name)
        if outage and outage["state"] != "disconnected":
            raise outage_error(name, outage)
        switch: Path | None = switch_of(Path(self._status["directory"]), name)
        if name == "etcd":
            switch = find_etcd_switch(self._status["etcd"]["endpoints"])
        try:
            async with asyncio.timeout(HANGING_AFTER_S):
                if switch is not None and await ask(switch, **request) is not None:
                    return
        except TimeoutError:
            raise PodwireError(
                f"{name} has not responded for {HANGING_AFTER_S:.0f} s; if it is suspended "
                "(Ctrl-Z), resume it with 'fg', and the request will take effect"
            ) from None
        command = name if name in ("etcd", "controlplane") else "node"
        raise UsageError(
            f"{name} is not running, or was not started by 'podwire {command}' with this "
            "PODWIRE_HOME; stop or suspend it in its own terminal or container"
        )


class _Supervised:
    """Has the supervisor signal and restart processes; see ``ProcessControl``."""

    def __init__(self, status: ClusterStatus) -> None:
        self._status = status

    async def fail(self, fault: ProcessFault) -> None:
        async with supervisor_of(self._status) as supervisor:
            await supervisor.fail(fault.machine, fault.kind, fault.delay_s)
        _unmark(self._status, fault)

    async def heal(self, names: Sequence[str]) -> None:
        # The fault of a removed node has ended with it.
        present = {each["name"] for each in entries_of(self._status)}
        names = [name for name in names if name in present]
        async with supervisor_of(self._status) as supervisor:
            await asyncio.gather(*(supervisor.heal(name, names) for name in names))
