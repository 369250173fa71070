"""podwire heal: remove the faults of links, machines and programs."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING

from podwire.cli.faults.inject import add_namespace_option, warn_about_lost
from podwire.cli.running_cluster import RunningCluster, add_name_option, run_async
from podwire.cluster.client.faults import failed_servers
from podwire.cluster.client.status import lost_machines
from podwire.cluster.faults.count_display import describe_count
from podwire.cluster.faults.counts import fault_counts
from podwire.cluster.faults.targets import split_names
from podwire.cluster.state.contents import has_attached_runs
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.printable import printable
from podwire.emulator.net.faults import LinkFault, ProcessFault

if TYPE_CHECKING:
    import argparse
    from collections.abc import Sequence

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.net.faults import Fault


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    add_namespace_option(parser)
    parser.add_argument(
        "machines",
        metavar="NAME[,NAME…]",
        nargs="?",
        help="restore only these nodes, clients, routers, racks, zones, pods, workloads, "
        "selectors, programs or incidents, and their links (default: everything)",
    )
    parser.add_argument(
        "others",
        metavar="NAME[,NAME…]",
        nargs="?",
        help="restore only the links between the first side and this one",
    )
    parser.add_argument(
        "--only",
        metavar="FAULT",
        help="end only the fault with this description, such as 'node-0/kube-proxy is down'",
    )


def run(args: argparse.Namespace) -> int:
    return run_async(execute(args, RunningCluster(args.name)))


async def execute(args: argparse.Namespace, cluster: RunningCluster) -> int:
    status = await cluster.status()
    injector = await cluster.injector(status)
    faults = active = injector.faults()
    if "machine" in status:
        from podwire.cluster.client.storage_health import disk_faults

        if full := disk_faults(status["directory"]):
            warning = f"warning: this machine may not know the latest faults: {full[0]}"
            print(warning, file=sys.stderr)
    if args.machines is not None:
        faults = injector.select(args.machines, args.others, args.namespace)
    if args.only is not None:
        faults = (_described(args.only, faults),)
    names = {
        each: each.machine for each in active if isinstance(each, ProcessFault) and not each.program
    }
    if not faults and args.machines is not None:
        for name in split_names(args.machines):
            injector.check_reachable(name)
            injector.check_in_service(name)
        where = args.machines if args.others is None else f"{args.machines} {args.others}"
        links = "; ".join(str(each) for each in active if each not in names)
        others = f" (active link faults: {links})" if links else ""
        raise UsageError(f"heal: no fault is active at {where}{others}")
    if not faults:
        if not await _heal_leftovers(status):
            print("; ".join(["nothing to heal", *lost_machines(status)]))
        return 0
    # A count ends with its fault.
    counts = await fault_counts(status, cluster.transport, faults)
    try:
        await injector.heal(faults)
    finally:
        # Some may have been healed even if others could not, as on a full disk.
        after = await cluster.status()
        remaining, away = (await cluster.injector(after)).faults(), failed_servers(after)
        later = f"; it becomes ready when {away} can be reached" if away else ""
        for fault in faults:
            if fault in remaining:
                continue
            if fault in names:
                print(f"healed: {names[fault]}{later}")
            elif isinstance(fault, LinkFault):
                print(f"healed: {fault}; it {describe_count(counts[fault], is_active=False)}")
            else:
                print(f"healed: {fault.place if isinstance(fault, ProcessFault) else fault}")
    if any(fault not in names for fault in faults):
        await warn_about_lost(cluster, status)
    if args.machines is None and args.only is None:
        await _heal_leftovers(after)
    return 0


def _described(description: str, faults: Sequence[Fault]) -> Fault:
    """Return the first fault with this description; raises UsageError."""
    for fault in faults:
        if str(fault) == description:
            return fault
    choices = ", ".join(repr(str(fault)) for fault in faults) or "none"
    raise UsageError(f"heal: --only: {description!r} is not an active fault (available: {choices})")


async def _heal_leftovers(status: ClusterStatus) -> bool:
    """Undo what killed attached tests have done to nodes; return whether there was anything."""
    directory = status.get("directory")  # a cluster in virtual time has none
    if not directory or not has_attached_runs(Path(directory)):
        return False
    from podwire.testing.attached.leftovers import heal_leftovers

    outcome = await heal_leftovers(status)
    for name in outcome.removed:
        print(printable(f"healed: {name}, which an attached test left"))
    for problem in outcome.problems:
        print(printable(f"warning: {problem}"), file=sys.stderr)
    return bool(outcome.removed or outcome.problems)
