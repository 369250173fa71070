"""podwire compare: run one failure scenario on several pod networks and compare the results."""

from __future__ import annotations

import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.output_file import write_output_file
from podwire.emulator.cluster.spec.fabric.layout import MAX_RACKS

if TYPE_CHECKING:
    import argparse

    from podwire.emulator.compare.results import Run, Table
    from podwire.emulator.compare.runs import Failure, Job

DEFAULT_NETWORKS: Final = "flannel,calico,reflectors,gossip,weave"
# One dead node, and two that are alive to notice it.
MIN_NODES: Final = 3
MAX_NODES: Final = 1000
MAX_LOSS_PERCENT: Final = 50


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--networks",
        default=DEFAULT_NETWORKS,
        metavar="NAME,…",
        help="pod networks to compare; 'reflectors' is calico with two route reflectors "
        f"(default: {DEFAULT_NETWORKS})",
    )
    parser.add_argument(
        "--nodes",
        default="5",
        metavar="N,…",
        help=f"cluster sizes, from {MIN_NODES} to {MAX_NODES} nodes (default: 5)",
    )
    parser.add_argument(
        "--racks",
        default="0",
        metavar="N,…",
        help=f"numbers of racks, up to {MAX_RACKS}; with 0, all nodes share one segment "
        "(default: 0)",
    )
    parser.add_argument(
        "--loss",
        default="0",
        metavar="PERCENT,…",
        help=f"packet loss rates, up to {MAX_LOSS_PERCENT} percent, such as 0,5,10 (default: 0)",
    )
    parser.add_argument(
        "--runs",
        type=int,
        default=3,
        metavar="N",
        help="runs per network and setting; 0 only draws --charts from --csv (default: 3)",
    )
    parser.add_argument(
        "--seed",
        type=int,
        default=1,
        help="random seed of the first run; in virtual time, the same seed gives the same results "
        "(default: 1)",
    )
    parser.add_argument(
        "--with",
        dest="clocks",
        default="virtual",
        metavar="virtual,processes",
        help="run in virtual time, on real processes, or both (default: virtual)",
    )
    parser.add_argument(
        "--csv",
        type=Path,
        metavar="FILE",
        help="merge the results into this CSV file (default: none)",
    )
    parser.add_argument(
        "--charts",
        type=Path,
        metavar="DIRECTORY",
        help="write SVG charts of the results to this directory (default: no charts)",
    )


def run(args: argparse.Namespace) -> int:
    from podwire.emulator.compare.results import by_setting
    from podwire.emulator.compare.text import LEGEND, merge, table_lines, to_csv

    known = {} if args.csv is None else _read(args.csv)
    jobs = _jobs(args)
    if not jobs and (args.charts is None or not known):
        raise UsageError(
            "--runs 0 only draws charts: it needs --charts, and a --csv file with results"
        )
    runs, failures = _run_jobs(jobs)
    table = by_setting(runs)
    for setting, rows in table.items():
        print("\n" + "\n".join(table_lines(setting, rows, _networks(table))))
    if table:
        print("\n" + LEGEND, end="")
    table = merge(known, table)
    if args.csv is not None:
        _write(args.csv, to_csv(table))
    if args.charts is not None:
        from podwire.emulator.compare.chart_selection import charts

        for name, text in charts(table, _networks(table)).items():
            _write(args.charts / name, text)
    for failure in failures:
        print(f"podwire: {failure.job} failed: {failure.reason}", file=sys.stderr)
    return 1 if failures else 0


def _jobs(args: argparse.Namespace) -> list[Job]:
    """All runs that the options ask for; raises UsageError."""
    from podwire.emulator.compare.results import Setting
    from podwire.emulator.compare.runs import MAX_PROCESSES, PROCESSES, VIRTUAL_TIME, Job
    from podwire.emulator.compare.variants import find

    sizes = _numbers("--nodes", args.nodes, MIN_NODES, MAX_NODES)
    losses = _numbers("--loss", args.loss, 0, MAX_LOSS_PERCENT)
    fabrics = _numbers("--racks", args.racks, 0, MAX_RACKS)
    if any(fabrics) and max(sizes) > MAX_PROCESSES:
        raise UsageError(f"--nodes: at most {MAX_PROCESSES} nodes can be compared on racks")
    if max(fabrics) > min(sizes):
        raise UsageError(
            f"--racks: {min(sizes)} nodes would leave some of {max(fabrics)} racks empty; "
            "use fewer racks or more nodes"
        )
    clocks = {"virtual": VIRTUAL_TIME, "processes": PROCESSES}
    chosen = [*dict.fromkeys(args.clocks.split(","))]
    if not {*chosen} <= {*clocks}:
        raise UsageError(f"--with must be virtual, processes or both, got {args.clocks!r}")
    if "processes" in chosen and max(sizes) > MAX_PROCESSES:
        raise UsageError(f"--nodes: more than {MAX_PROCESSES} nodes can run only in virtual time")
    if args.runs < 0:
        raise UsageError(f"--runs must not be negative, got {args.runs}")
    networks = [*dict.fromkeys(filter(None, args.networks.split(",")))]
    for name in networks:
        variant = find(name)
        largest, reason = variant.largest
        if "virtual" in chosen and max(sizes) > largest:
            raise UsageError(
                f"--nodes: {name} is limited to {largest} nodes in virtual time: {reason}"
            )
        variant.network.check_capacity(max(sizes))
        variant.network_on(max(fabrics))
    return [
        Job(name, Setting(clocks[clock], size, loss, racks), args.seed + number)
        for clock in chosen
        for size in sizes
        for racks in fabrics
        for loss in losses
        for name in networks
        for number in range(args.runs)
    ]


def _run_jobs(jobs: list[Job]) -> tuple[list[Run], list[Failure]]:
    """Run all jobs and report the progress; return the runs in the order of the jobs."""
    from podwire.emulator.compare.runs import Failure, run_all

    began = time.monotonic()
    results = {}
    for job, result in run_all(jobs):
        results[job] = result
        failed = " failed" if isinstance(result, Failure) else ""
        progress = f"{len(results)}/{len(jobs)}  {time.monotonic() - began:.0f} s"
        print(f"{progress}  {job}{failed}", file=sys.stderr, flush=True)
    ordered = [results[job] for job in jobs]
    failures = [result for result in ordered if isinstance(result, Failure)]
    return [result for result in ordered if not isinstance(result, Failure)], failures


def _networks(table: Table) -> list[str]:
    """The networks that a table has, in the usual order."""
    found = {network for rows in table.values() for row in rows.values() for network in row}
    usual = [name for name in DEFAULT_NETWORKS.split(",") if name in found]
    return [*usual, *sorted(found - {*usual})]


def _read(path: Path) -> Table:
    """The figures in a file; none if it does not exist."""
    from podwire.emulator.compare.text import from_csv

    try:
        if path.is_fifo() or path.is_char_device():  # only to be written to
            return {}
        return from_csv(path.read_text())
    except FileNotFoundError:
        return {}
    except (OSError, ValueError, UsageError) as error:
        raise UsageError(f"--csv: {path}: {error}") from None


def _numbers(option: str, text: str, lowest: int, highest: int) -> list[int]:
    """Parse "5,50"; raises UsageError."""
    try:
        numbers = [int(word) for word in text.split(",")]
    except ValueError:
        numbers = []
    if not numbers or not all(lowest <= number <= highest for number in numbers):
        raise UsageError(
            f"{option} must be a comma-separated list of integers from {lowest} to {highest}, got "
            f"{text!r}"
        )
    return [*dict.fromkeys(numbers)]


def _write(path: Path, text: str) -> None:
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        write_output_file(path, text.encode())
    except OSError as error:
        raise PodwireError(f"{path}: {error.strerror}") from None
