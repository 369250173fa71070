"""podwire compare: compare pod networks in one failure scenario, or on topologies."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.fabric.layout import MAX_RACKS
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.output_file import write_output_file

if TYPE_CHECKING:
    import argparse
    from collections.abc import Sequence

    from podwire.apps.compare.results import Table
    from podwire.apps.compare.runs import Job
    from podwire.apps.compare.topology.runs import Job as TopologyJob

DEFAULT_NETWORKS: Final = "flannel,calico,reflectors,gossip,weave"
# One dead node, and two that are alive to notice it.
MIN_NODES: Final = 3
MAX_NODES: Final = 1000
MAX_LOSS_PERCENT: Final = 50
DEFAULT_NODES: Final = "5"
# A square grid, and two equal halves around a bridging node.
DEFAULT_TOPOLOGY_NODES: Final = "9"
# Longer than Weave's heartbeat timeout of 60 s.
DEFAULT_SETTLE: Final = "90s"
# A multiple of the intervals in which gossip and Weave send their full state.
DEFAULT_DURATION: Final = "60s"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--networks",
        default=DEFAULT_NETWORKS,
        metavar="NAME,…",
        help="pod networks to compare, by name or as a Python file, such as ./my_protocol.py; "
        "'reflectors' is calico with two route reflectors "
        f"(default: {DEFAULT_NETWORKS})",
    )
    parser.add_argument(
        "--nodes",
        metavar="N,…",
        help=f"cluster sizes, from {MIN_NODES} to {MAX_NODES} nodes, or to 100 with --topology "
        f"(default: {DEFAULT_NODES}, or {DEFAULT_TOPOLOGY_NODES} with --topology)",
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
    _add_topology_arguments(parser)
    parser.add_argument(
        "--set",
        dest="fixed",
        action="append",
        default=[],
        metavar="[NETWORK:]FIELD=VALUE",
        help="set a field of the cluster file's network section, for all networks or for one; "
        "can be repeated",
    )
    parser.add_argument(
        "--sweep",
        dest="swept",
        action="append",
        default=[],
        metavar="[NETWORK:]FIELD=VALUE,…",
        help="run with each value of such a field, as in probeInterval=500ms,1s; if repeated, "
        "with every combination",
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
    _add_output_arguments(parser)


def _add_output_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--csv",
        type=Path,
        metavar="FILE",
        help="merge each run into this CSV file when it ends (default: none)",
    )
    parser.add_argument(
        "--resume",
        action="store_true",
        help="skip the runs that an interrupted or failed command has saved with the same --csv",
    )
    parser.add_argument(
        "--charts",
        type=Path,
        metavar="DIRECTORY",
        help="write SVG charts of the results to this directory (default: no charts)",
    )
    parser.add_argument(
        "-o",
        "--output",
        choices=("table", "json"),
        help="output format; json needs a topology (default: table)",
    )


def _add_topology_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--topology",
        metavar="NAME,…",
        help="instead of the failure scenario, cut the full mesh down to these topologies: mesh, "
        "line, ring, star, tree, grid, two-sites, bridge, single-link, or random:DENSITY with a "
        "density up to 1 (default: none)",
    )
    parser.add_argument(
        "--topology-file",
        dest="topology_files",
        action="append",
        default=[],
        metavar="FILE",
        help="read a topology from this file; can be repeated",
    )
    parser.add_argument(
        "--schedule",
        dest="schedules",
        action="append",
        default=[],
        metavar="FILE",
        help="let the network converge on the topology, and then inject the faults of this "
        "schedule, which can also be given as YAML text; can be repeated",
    )
    parser.add_argument(
        "--latency",
        metavar="TIME,…",
        help="one-way latencies to add to every link of a topology, such as 0,50ms; "
        "'distance' derives them from the coordinates in a topology file (default: 0)",
    )
    parser.add_argument(
        "--settle",
        metavar="TIME",
        help="how long a network has to recover after the cut to a topology, or to converge "
        f"before a schedule (default: {DEFAULT_SETTLE})",
    )
    parser.add_argument(
        "--duration",
        metavar="TIME",
        help="how long to measure delivery on a topology, and then control traffic "
        f"(default: {DEFAULT_DURATION})",
    )


def run(args: argparse.Namespace) -> int:
    from podwire.apps.compare.results_file import read_csv_text
    from podwire.apps.compare.topology.csv_file import is_topology_csv

    if args.runs < 0:
        raise UsageError(f"--runs must not be negative, got {args.runs}")
    if _has_topology(args) or (args.runs == 0 and is_topology_csv(read_csv_text(args.csv))):
        return _compare_topologies(args)
    return _compare_scenario(args)


def _has_topology(args: argparse.Namespace) -> bool:
    return args.topology is not None or bool(args.topology_files)


# The failure scenario


def _compare_scenario(args: argparse.Namespace) -> int:
    from podwire.apps.compare.collection import Collection
    from podwire.apps.compare.results import by_setting
    from podwire.apps.compare.results_file import ResultsFile
    from podwire.apps.compare.runs import run_all
    from podwire.apps.compare.text import FORMAT, LEGEND, table_lines

    _reject_topology_options(args)
    file = ResultsFile(args.csv, FORMAT, args.networks)
    jobs = _scenario_jobs(args)
    _check_has_work(args, jobs, has_earlier=bool(file.content))
    collection = Collection(jobs, file, resume=args.resume)
    collection.run(run_all)
    table = by_setting(collection.results)
    for setting, rows in table.items():
        print("\n" + "\n".join(table_lines(setting, rows, _networks(table))))
    if table:
        print("\n" + LEGEND, end="")
    code = collection.conclude(args.command_line)
    if args.charts is not None and file.content:
        from podwire.apps.compare.chart_selection import charts

        for name, text in charts(file.content, _networks(file.content)).items():
            _write(args.charts / name, text)
    return code


def _reject_topology_options(args: argparse.Namespace) -> None:
    given = {
        "--schedule": bool(args.schedules),
        "--latency": args.latency is not None,
        "--settle": args.settle is not None,
        "--duration": args.duration is not None,
        "--output json": args.output == "json",
    }
    for option, is_given in given.items():
        if is_given:
            raise UsageError(
                f"{option} needs --topology or --topology-file; --topology mesh cuts no link"
            )


def _scenario_jobs(args: argparse.Namespace) -> list[Job]:
    """Return all runs that the options ask for; raises UsageError."""
    from podwire.apps.compare import options
    from podwire.apps.compare.results import Setting
    from podwire.apps.compare.runs import MAX_PROCESSES, PROCESSES, VIRTUAL_TIME, Job
    from podwire.apps.compare.variants import find

    nodes = DEFAULT_NODES if args.nodes is None else args.nodes
    sizes = options.parse_numbers("--nodes", nodes, MIN_NODES, MAX_NODES)
    losses = options.parse_numbers("--loss", args.loss, 0, MAX_LOSS_PERCENT)
    fabrics = options.parse_numbers("--racks", args.racks, 0, MAX_RACKS)
    if any(fabrics) and max(sizes) > MAX_PROCESSES:
        raise UsageError(f"--nodes: at most {MAX_PROCESSES} nodes can be compared on racks")
    if max(fabrics) > min(sizes):
        raise UsageError(
            f"--racks: {min(sizes)} nodes would leave some of {max(fabrics)} racks empty; "
            "use fewer racks or more nodes"
        )
    clocks = options.parse_clocks(args.clocks, args.networks)
    if PROCESSES in clocks and max(sizes) > MAX_PROCESSES:
        raise UsageError(f"--nodes: more than {MAX_PROCESSES} nodes can run only in virtual time")
    for name in filter(None, args.networks.split(",")):
        largest, reason = find(name).largest
        if VIRTUAL_TIME in clocks and max(sizes) > largest:
            raise UsageError(
                f"--nodes: {name} is limited to {largest} nodes in virtual time: {reason}"
            )
    networks = options.configured_networks(
        args.networks, args.fixed, args.swept, nodes=max(sizes), racks=max(fabrics)
    )
    for name, fields in networks:
        for path, _ in fields:
            if path in find(name).settings:
                raise UsageError(
                    f"the failure scenario depends on its own value of {path} for {name}; this "
                    "field can be changed only with --topology"
                )
    settings = [
        Setting(clock, size, loss, racks)
        for clock in clocks
        for size in sizes
        for racks in fabrics
        for loss in losses
    ]
    options.check_run_count(len(settings) * len(networks) * args.runs)
    return [
        Job(name, setting, args.seed + number, fields)
        for setting in settings
        for name, fields in networks
        for number in range(args.runs)
    ]


def _networks(table: Table) -> list[str]:
    """Return the networks of a table in the usual order; one with changed fields comes later."""
    found = {network: None for rows in table.values() for row in rows.values() for network in row}
    usual = [name for name in DEFAULT_NETWORKS.split(",") if name in found]
    others = [name for name in found if name not in usual]
    # By the network alone, so that the values of a sweep keep their order.
    return [*usual, *sorted(others, key=lambda name: name.partition(" ")[0])]


# Topologies


def _compare_topologies(args: argparse.Namespace) -> int:
    from podwire.apps.compare.collection import Collection
    from podwire.apps.compare.results_file import ResultsFile
    from podwire.apps.compare.topology.core.results import summarize
    from podwire.apps.compare.topology.csv_file import FORMAT
    from podwire.apps.compare.topology.plan import graph_warnings
    from podwire.apps.compare.topology.reproduction import advice_lines
    from podwire.apps.compare.topology.runs import run_all
    from podwire.apps.compare.topology.text import LEGEND, table_lines, to_json

    file = ResultsFile(args.csv, FORMAT, args.networks)
    jobs = _topology_jobs(args)
    for warning in graph_warnings(jobs):
        print(f"podwire: warning: {warning}", file=sys.stderr)
    _check_has_work(args, jobs, has_earlier=bool(file.content))
    collection = Collection(jobs, file, resume=args.resume)
    collection.run(run_all)
    shown = collection.results if jobs else file.content
    if args.output == "json":
        print(to_json(shown, collection.failures))
    elif shown:
        print("\n" + "\n".join(table_lines(summarize(shown))) + "\n\n" + LEGEND, end="")
    sys.stdout.flush()
    for line in advice_lines(jobs, collection.results):
        print(line, file=sys.stderr)
    code = collection.conclude(args.command_line)
    if args.charts is not None and file.content:
        from podwire.apps.compare.topology.charts import charts
        from podwire.apps.compare.topology.timeline_chart import timeline_charts

        drawn = charts(summarize(file.content)) | timeline_charts(file.content)
        for name, text in drawn.items():
            _write(args.charts / name, text)
    return code


def _topology_jobs(args: argparse.Namespace) -> list[TopologyJob]:
    """Return all runs that the options ask for; raises UsageError."""
    from podwire.apps.compare import options
    from podwire.apps.compare.topology import plan
    from podwire.emulator.net.graphs import graph

    if options.parse_numbers("--racks", args.racks, 0, MAX_RACKS) != [0]:
        raise UsageError("--racks cannot be combined with a topology, which has no routers")
    topologies = plan.file_topologies(args.topology_files)
    if args.topology is not None:
        nodes = DEFAULT_TOPOLOGY_NODES if args.nodes is None else args.nodes
        sizes = options.parse_numbers("--nodes", nodes, graph.MIN_NODES, graph.MAX_NODES)
        topologies = [*plan.named_topologies(args.topology, sizes), *topologies]
    elif args.nodes is not None:
        raise UsageError("--nodes needs --topology: a topology file has its own number of nodes")
    largest = max((each.nodes for each in topologies), default=graph.MIN_NODES)
    settle = DEFAULT_SETTLE if args.settle is None else args.settle
    duration = DEFAULT_DURATION if args.duration is None else args.duration
    duration_s = plan.parse_phase("--duration", duration)
    return plan.plan_jobs(
        clocks=options.parse_clocks(args.clocks, args.networks),
        topologies=topologies,
        losses=options.parse_numbers("--loss", args.loss, 0, MAX_LOSS_PERCENT),
        latencies_ms=plan.parse_latencies("0" if args.latency is None else args.latency),
        networks=options.configured_networks(args.networks, args.fixed, args.swept, nodes=largest),
        settle_s=plan.parse_phase("--settle", settle),
        duration_s=duration_s,
        seeds=range(args.seed, args.seed + args.runs),
        schedules=plan.read_schedules(args.schedules, duration_s),
    )


# Both kinds of comparison


def _check_has_work(args: argparse.Namespace, jobs: Sequence[object], *, has_earlier: bool) -> None:
    if not jobs and (args.charts is None or not has_earlier):
        raise UsageError(
            "--runs 0 only draws charts: it needs --charts, and a --csv file with results"
        )


def _write(path: Path, text: str) -> None:
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        write_output_file(path, text.encode())
    except OSError as error:
        raise PodwireError(f"{path}: {error.strerror}") from None
