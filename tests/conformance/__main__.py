"""``python -m tests.conformance [SUITE …]``: runs upstream's tests against clusters of this tree.

The first run builds them, which takes some ten minutes; a full run takes half an hour.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, TextIO

from tests.conformance.results import Result, read, table, with_exception
from tests.conformance.upstream import MissingError, Programs, build

if TYPE_CHECKING:
    from collections.abc import Iterator

PODWIRE: Final = (sys.executable, "-m", "podwire")
NODES: Final = 3


class Suite(NamedTuple):
    """Tests that run on one kind of cluster."""

    title: str
    focus: str  # regular expressions of ginkgo, on the names of tests
    skip: str = "Serial"  # these run by themselves
    options: tuple[str, ...] = ()  # of "podwire up"
    at_a_time: int = 8  # most of them wait
    ip_family: str = ""  # if the tests need a particular one
    flags: tuple[str, ...] = ()  # of the test program


CONFORMANCE: Final = r".*\[Conformance\]"
SUITES: Final = {
    "network": Suite("sig-network", rf"\[sig-network\]{CONFORMANCE}", at_a_time=4),
    "apps": Suite("sig-apps", rf"\[sig-apps\]{CONFORMANCE}", at_a_time=4),
    "machinery": Suite("sig-api-machinery", rf"\[sig-api-machinery\]{CONFORMANCE}"),
    "pods": Suite("pods and volumes", CONFORMANCE, r"Serial|sig-(network|apps|api-machinery)"),
    "serial": Suite("those that run alone", rf"\[Serial\]{CONFORMANCE}", "^$", at_a_time=1),
    "policies": Suite(
        "NetworkPolicy, on Calico",
        r"\[Feature:NetworkPolicy\]",
        "SCTPConnectivity",
        ("--network", "calico"),
    ),
    "dualstack": Suite(
        "dual stack",
        r"\[Feature:IPv6DualStackAlphaFeature\]",
        # Pod networks assign the nodes' subnets, so Nodes have no spec.podCIDR.
        "sctp|SCTP|node podCIDRs",
        at_a_time=4,
        ip_family="dual",
        flags=(f"--num-nodes={NODES}",),  # without it, nine of them are skipped
    ),
}


def main() -> int:
    """Returns 1 if a test failed, 2 if they could not be built or started."""
    parser = argparse.ArgumentParser(prog="python -m tests.conformance", description=__doc__)
    parser.add_argument("suites", nargs="*", metavar="SUITE", help=f"of {', '.join(SUITES)}")
    parser.add_argument("--focus", help="only tests whose names match this regular expression")
    parser.add_argument(
        "--ip-family",
        choices=("ipv4", "dual", "ipv6"),
        default="ipv4",
        help="of the clusters; the suite dualstack always uses dual",
    )
    parser.add_argument("--kubernetes", metavar="DIR", help="use this real control plane")
    parser.add_argument("--cluster", metavar="KUBECONFIG", help="judge this cluster, start none")
    parser.add_argument("--cache", type=Path, default=_cache(), help="where the tests are built")
    args = parser.parse_args()
    if unknown := [name for name in args.suites if name not in SUITES]:
        parser.error(f"no suite {unknown[0]!r}; there are {', '.join(SUITES)}")
    try:
        programs = build(args.cache)
    except MissingError as error:
        print(f"cannot build the tests: {error}", file=sys.stderr)
        return 2
    found: dict[str, list[Result]] = {}
    for name in args.suites or SUITES:
        suite = SUITES[name]
        if args.focus:
            suite = suite._replace(focus=args.focus)
        print(f"\n== {suite.title}", flush=True)
        details = args.cache / "details" / name
        if args.cluster:
            found[suite.title] = _judge(programs, suite, args.cluster, details)
            continue
        cluster = f"conformance-{name}"
        up = [*PODWIRE, "up", "--name", cluster, f"--nodes={NODES}", "--fresh", "-d"]
        up += [*suite.options, f"--ip-family={suite.ip_family or args.ip_family}"]
        if args.kubernetes:
            up += ["--kubernetes", args.kubernetes]
        if subprocess.run(up, stdout=subprocess.DEVNULL).returncode:
            return 2  # it has printed the reason
        try:
            printed = subprocess.check_output(
                [*PODWIRE, "kubeconfig", "--name", cluster], text=True
            )
            found[suite.title] = _judge(programs, suite, printed.strip(), details)
        finally:
            subprocess.run([*PODWIRE, "down", "--name", cluster], stdout=subprocess.DEVNULL)
    print(f"\n{table(found)}")
    if not all(found.values()):
        print("no test ran in a suite", file=sys.stderr)
        return 2
    return int(any(one.state == "failed" for results in found.values() for one in results))


def _judge(programs: Programs, suite: Suite, kubeconfig: str, details: Path) -> list[Result]:
    """Run the tests of a suite, keeping their output in ``details``."""
    details.mkdir(parents=True, exist_ok=True)
    report, log = details / "results", details / "log"
    report.write_text("")
    command = [
        *(str(programs.ginkgo), f"-nodes={suite.at_a_time}", "-noColor"),
        *(f"-focus={suite.focus}", f"-skip={suite.skip}", str(programs.tests), "--"),
        *("--provider=local", f"--kubeconfig={kubeconfig}", f"--repo-root={programs.tree}"),
        *(f"--kubectl-path={programs.kubectl}", f"--progress-report-url={report}"),
        *suite.flags,
    ]
    results = []
    with log.open("w") as output, report.open() as written:
        process = subprocess.Popen(command, stdout=output, stderr=subprocess.STDOUT, cwd=details)
        try:
            for line in _follow(process, written):
                results += [with_exception(each) for each in read([line])]
                print(results[-1].line, flush=True)
        finally:
            process.terminate()
            process.wait()
    if not results:
        print("\n".join(log.read_text().splitlines()[-20:]), file=sys.stderr)
    return results


def _follow(process: subprocess.Popen[bytes], file: TextIO) -> Iterator[str]:
    """Yield the lines that a program and its children append to a file, until it exits."""
    ended, rest = False, ""
    while not ended:
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(timeout=1)
            ended = True
        *lines, rest = (rest + file.read()).split("\n")
        yield from lines


def _cache() -> Path:
    base = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    return Path(base, "podwire-conformance")


if __name__ == "__main__":
    sys.exit(main())
