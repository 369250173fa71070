"""podwire heal: end what the verbs did that break links, machines and programs."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.node.core.cuts import Cut, heal
from podwire.emulator.base.errors import UsageError
from podwire.emulator.cli.running_cluster import add_name_option, fetch_status, run_async
from podwire.emulator.cluster.client.links import (
    at_links,
    change_cuts,
    machines_of,
    parse_names,
    read_cuts,
    servers_at_fault,
    start_again,
)

if TYPE_CHECKING:
    import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    parser.add_argument(
        "machines",
        metavar="NODE[,NODE…]",
        nargs="?",
        help="restore only these nodes, pods or programs, and their links (default: everything)",
    )
    parser.add_argument(
        "others",
        metavar="NODE[,NODE…]",
        nargs="?",
        help="restore only the links between the first side and this one",
    )


def run(args: argparse.Namespace) -> int:
    return run_async(_run(args))


async def _run(args: argparse.Namespace) -> int:
    status = await fetch_status(args)
    cuts = read_cuts(status["directory"])
    pods = {name for cut in cuts for name, _ in cut.pods}
    programs = {name for cut in cuts if cut.program for name in (cut.program, cut.place)}
    known = [*machines_of(status), *programs, *pods]
    known += [name.removeprefix("default/") for name in pods]
    machines = known if args.machines is None else parse_names(args.machines, known, "heal")
    others = () if args.others is None else parse_names(args.others, known, "heal")

    def mend(cuts: tuple[Cut, ...]) -> tuple[Cut, ...]:
        near, far = (
            {*at_links(status, names), *(f"default/{name}" for name in names)}
            for names in (machines, others)
        )
        return heal(cuts, near, far) if args.machines is not None else ()

    remaining = mend(cuts)
    roles = [status["etcd"], status["controlplane"], *status["nodes"]]
    failed = [
        role["name"]
        for role in roles
        if (role.get("fault") or role.get("pause_s")) and role["name"] in machines and not others
    ]
    if cuts == remaining and not failed:
        if args.machines is not None:
            raise UsageError(f"heal: {_nothing(args, cuts)}")
        print("nothing to heal")
        return 0
    try:
        # First the links: a machine that is cut off does not become ready.
        await change_cuts(status, mend)
        for cut in cuts:
            if cut not in remaining:
                print(f"healed: {cut}")
    finally:
        # Also if links could not be healed, as on a full disk.
        if failed:
            await start_again(status, failed)
            after = await fetch_status(args)
            away = servers_at_fault(after)
            for name in failed:
                later = f"; it becomes ready when {away} can be reached" if away else ""
                print(f"healed: {name}{later}")
            # One that hung may have missed the last change.
            await change_cuts(after, lambda cuts: cuts)
    return 0


def _nothing(args: argparse.Namespace, cuts: tuple[Cut, ...]) -> str:
    where = args.machines if args.others is None else f"{args.machines} {args.others}"
    others = f" (active link faults: {'; '.join(map(str, cuts))})" if cuts else ""
    return f"no fault is active at {where}{others}"
