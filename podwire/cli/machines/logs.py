"""``podwire logs`` in a cluster on many machines: each supervisor sends the logs of its machine."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from typing import TYPE_CHECKING, Final

from podwire.cli.running_cluster import fetch_status, run_async
from podwire.cluster.client.status import HANGING_AFTER_S, LOSS_REPORT_S, machines_of
from podwire.cluster.faults.targets import available
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.log_lines import by_time
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.text.printable import printable
from podwire.emulator.host.control.sharing import SharingClient

if TYPE_CHECKING:
    import argparse
    from collections.abc import AsyncGenerator, Iterable
    from pathlib import Path

    from podwire.cluster.state.log_lines import Entry
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, MachineStatus

# The components that every machine has.
PER_MACHINE: Final = ("supervisor", "gateway", "hub")


def print_remote_logs(args: argparse.Namespace, folder: Path) -> int | None:
    """Print the logs and return the exit code; None if they are all in ``folder``."""
    if args.machine is None and (
        args.component in PER_MACHINE or not ClusterDirectory(args.name).is_running()
    ):
        return None
    try:
        status = run_async(fetch_status(args))
    except PodwireError:
        if args.machine is not None:
            raise
        return None  # the files may explain why the supervisor does not respond
    machines = _machines(status, args.machine, args.component, folder)
    if all(each["route"] == "local" for each in machines):
        return None
    return run_async(_print(args, machines))


def _machines(
    status: ClusterStatus, machine: str | None, component: str | None, folder: Path
) -> list[MachineStatus]:
    """Return the machines that have the requested logs; raises UsageError."""
    known = {each["name"]: each for each in status["machines"]}
    if machine is not None and machine not in known:
        raise UsageError(f"--machine: unknown machine {machine!r} (available: {available(known)})")
    if component is None or component in PER_MACHINE:
        return [*known.values()] if machine is None else [known[machine]]
    entries = (status["etcd"], status["controlplane"], *machines_of(status))
    owners = {each["name"]: each["machine"] for each in entries if "machine" in each}
    # A node that was removed leaves its log.
    if (folder / f"{component}.log").exists():
        owners.setdefault(component, status["machine"])
    if component not in owners:
        raise UsageError(
            f"unknown component {component!r} (available: {available([*PER_MACHINE, *owners])}); "
            f"for a pod, use pod/{component}"
        )
    if machine not in (None, owners[component]):
        raise UsageError(f"{component} runs on machine {owners[component]}, not on {machine}")
    return [known[owners[component]]]


async def _print(args: argparse.Namespace, machines: list[MachineStatus]) -> int:
    """Print the existing lines in order of time, and then new ones as they arrive."""
    failed: list[str] = []

    async def batches(machine: MachineStatus) -> AsyncGenerator[list[Entry]]:
        try:
            if machine["lost"]:
                raise PodwireError(machine["lost"])
            async with SharingClient(machine["control"]) as client:
                stream = client.logs(args.component, follow=args.follow)
                async with asyncio.timeout(HANGING_AFTER_S):
                    first = await anext(stream)
                yield first
                async for batch in stream:
                    yield batch
        except (PodwireError, OSError) as error:
            reason = machine["lost"] or await _reason(args, machine["name"], error)
            if len(machines) == 1:
                raise PodwireError(f"cannot read the logs: {reason}") from None
            failed.append(machine["name"])
            print(f"podwire: cannot read all logs: {reason}", file=sys.stderr, flush=True)

    async def existing(stream: AsyncGenerator[list[Entry]]) -> list[Entry]:
        entries: list[Entry] = []
        while batch := await anext(stream, None):
            entries += batch
        return entries

    async def follow(stream: AsyncGenerator[list[Entry]]) -> None:
        async for batch in stream:
            _write(batch)

    streams = [*map(batches, machines)]
    _write(by_time(await asyncio.gather(*map(existing, streams))))
    await asyncio.gather(*map(follow, streams))
    return 1 if failed else 0


def _write(entries: Iterable[Entry]) -> None:
    for _, _, line in entries:
        print(printable(line, keep="\n\t"))
    sys.stdout.flush()


async def _reason(args: argparse.Namespace, machine: str, error: Exception) -> str:
    await asyncio.sleep(LOSS_REPORT_S)
    with contextlib.suppress(PodwireError):
        for each in (await fetch_status(args))["machines"]:
            if each["name"] == machine and each["lost"]:
                return each["lost"]
    return f"machine {machine}: {str(error) or 'no response'}"
