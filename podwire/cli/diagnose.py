"""podwire diagnose: list the problems of a cluster, the most likely root cause first."""

from __future__ import annotations

import gc
import json
from typing import TYPE_CHECKING, Final

from podwire.cli.reports import print_report
from podwire.cli.running_cluster import RunningCluster, add_name_option, run_async
from podwire.diagnosis.core.output import report
from podwire.diagnosis.core.services.images import with_pulls_merged
from podwire.diagnosis.lasting_findings import settled_findings

if TYPE_CHECKING:
    import argparse

# New objects after which the garbage collector runs.  Evidence and flows have no cycles, and with
# a threshold of 700 the search for cycles takes a third of the time in a large cluster.
COLLECT_AFTER: Final = 1_000_000


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    parser.add_argument(
        "-o",
        "--output",
        choices=("text", "json"),
        default="text",
        help="output format (default: text)",
    )
    parser.add_argument(
        "--strict-probes",
        action="store_true",
        help="report a new container's failing probe immediately, as a finding, instead of "
        "allowing two minutes for its start",
    )


def run(args: argparse.Namespace) -> int:
    before = gc.get_threshold()
    gc.set_threshold(COLLECT_AFTER)
    try:
        return run_async(execute(args, RunningCluster(args.name)))
    finally:
        gc.set_threshold(*before)


async def execute(args: argparse.Namespace, cluster: RunningCluster) -> int:
    async with cluster.client(await cluster.status(), "podwire-diagnose") as api:
        findings, evidence = await settled_findings(
            api, cluster.status, cluster.transport, strict_probes=args.strict_probes
        )
    if args.output == "json":
        print(json.dumps(report.as_json(findings, evidence), indent=2))
    else:
        print_report(report.as_text(with_pulls_merged(findings), evidence))
    return 0 if all(each.is_note for each in findings) else 1
