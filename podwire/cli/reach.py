"""podwire reach: find the connections that manifests allow, without a running cluster."""

from __future__ import annotations

import contextlib
import json
import sys
import threading
import time
from collections import deque
from typing import TYPE_CHECKING, Final

from podwire.apps.reach import run as runs
from podwire.apps.reach.core.flows import Question
from podwire.apps.reach.core.report import OUTSIDE
from podwire.apps.reach.result import Reachability
from podwire.cli import picture_files
from podwire.cli.lifecycle.progress import CLEAR_LINE
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.output_file import write_output_file
from podwire.emulator.base.files.textfile import STDIN
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable, Generator

# The exit code of --fail-on-new-findings.
NEW_FINDINGS: Final = 3
# The guesses that the warning names; the report has all of them.
MAX_GUESSES: Final = 3
# The intervals of progress messages.
LOG_EVERY_S: Final = 10.0
TERMINAL_EVERY_S: Final = 0.5
_FORMATS: Final[dict[str, Callable[[Reachability], str]]] = {
    "text": lambda report: f"{report}\n",
    "json": lambda report: json.dumps(report.to_json(), indent=2) + "\n",
    "markdown": lambda report: report.markdown() + "\n",
    "html": Reachability.html,
    "svg": Reachability.svg,
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "inputs",
        metavar="PATH",
        nargs="+",
        help="a YAML or JSON file, a directory, or - for standard input; an object replaces one of "
        "the same name in an earlier PATH",
    )
    parser.add_argument(
        "--base",
        metavar="PATH",
        action="append",
        default=[],
        help="print what has been opened and closed since these manifests; can be repeated",
    )
    parser.add_argument(
        "--build",
        action="store_true",
        help="run the installed kustomize, kubectl or helm on the kustomizations and charts in "
        "each PATH (default: reject them)",
    )
    parser.add_argument(
        "--without",
        metavar="zone=NAME|node=NAME",
        action="append",
        default=[],
        help="power off these nodes, wait for evictions, and print the diff; can be repeated",
    )
    parser.add_argument("--expect", metavar="FILE", help="check the flows that this file lists")
    parser.add_argument(
        "--from",
        dest="source",
        metavar="FROM",
        help="show only this client; with --to, trace one flow, also from an outside address",
    )
    parser.add_argument(
        "--to",
        dest="target",
        metavar="TO",
        help="show only this workload or Service; with --from, TO:PORT as for 'podwire trace'",
    )
    parser.add_argument("--udp", action="store_true", help="use UDP for --from and --to")
    parser.add_argument(
        "-n",
        "--namespace",
        default="default",
        help="namespace of the objects and names that have none (default: default)",
    )
    parser.add_argument(
        "--cluster-file",
        metavar="FILE",
        help="take address ranges and nodes from this cluster file",
    )
    failures = parser.add_mutually_exclusive_group()
    failures.add_argument(
        "--fail-on-findings",
        action="store_true",
        help="also exit with 1 if there are findings; with a diff, if there are new ones",
    )
    failures.add_argument(
        "--fail-on-new-findings",
        action="store_true",
        help="with a diff, exit with 3 if there are new findings, and with 0 for other differences",
    )
    parser.add_argument(
        "--strict",
        action="store_true",
        help="report the faults that rest on a guess as findings instead of remarks",
    )
    parser.add_argument(
        "-o", "--output", choices=_FORMATS, default="text", help="output format (default: text)"
    )
    parser.add_argument(
        "--ungrouped",
        action="store_true",
        help="print a line for each connection and finding, instead of grouping them",
    )
    parser.add_argument("--svg", metavar="FILE", help="also write the picture as an SVG image")
    parser.add_argument("--html", metavar="FILE", help="also write the picture and the report")


def run(args: argparse.Namespace) -> int:
    files = {each: name for each in ("svg", "html") if (name := getattr(args, each)) is not None}
    picture_files.check({f"--{option}": name for option, name in files.items()})
    is_single = args.source is not None and args.target is not None
    if is_single and (
        args.expect or args.fail_on_findings or files or args.output in ("html", "svg")
    ):
        raise UsageError(
            "--from with --to traces one flow, so it cannot be combined with --expect, "
            "--fail-on-findings or a picture"
        )
    if args.fail_on_new_findings and (is_single or not (args.base or args.without)):
        raise UsageError(
            "--fail-on-new-findings requires --base or --without, and cannot be combined with "
            "both --from and --to"
        )
    if args.strict and is_single:
        raise UsageError("--from with --to reports no findings, so omit --strict")
    if args.udp and not is_single:
        raise UsageError("--udp requires --from and --to")
    if [*args.inputs, *args.base, args.expect, args.cluster_file].count(STDIN) > 1:
        raise UsageError("standard input can be read only once")
    questions = [] if args.expect is None else runs.read_questions(args.expect, args.namespace)
    if is_single:
        protocol = "udp" if args.udp else "tcp"
        questions = [Question(args.namespace, args.source, args.target, protocol)]
    chosen = {} if is_single else {"source": args.source, "target": args.target}
    names = {end: _full_name(e, args.namespace) for end, e in chosen.items() if e is not None}
    request = runs.Request(
        args.inputs,
        args.base,
        args.without,
        questions,
        args.namespace,
        args.cluster_file,
        not is_single,
        build=args.build,
        strict=args.strict,
    )
    try:
        with _progress() as progress:
            report = runs.run(request, progress).only(**names)
    except PodwireError as error:
        # Exit code 1 would be taken for a difference.
        raise UsageError(str(error)) from None
    if args.ungrouped:
        report = report.ungrouped()
    sys.stdout.write(_FORMATS[args.output](report))
    for option, name in files.items():
        try:
            write_output_file(name, _FORMATS[option](report).encode())
        except OSError as error:
            raise UsageError(f"--{option}: cannot write {name!r}: {error.strerror}") from None
    if warning := guess_warning(report, args):
        sys.stdout.flush()
        print(f"podwire: warning: {warning}", file=sys.stderr)
    return exit_code(report, args)


def guess_warning(report: Reachability, args: argparse.Namespace) -> str:
    """Return a warning if a check has only guesses, which a job would pass unnoticed, or ""."""
    counts_findings = args.fail_on_findings or args.fail_on_new_findings
    is_check = counts_findings or args.base or args.without
    guesses = [each.summary for each in report.guesses if each.is_new]
    if not (is_check and guesses) or any(each.is_new for each in report.findings):
        return ""
    options = "--strict" if counts_findings else "--strict --fail-on-findings"
    return printable(
        f"faults that rest on a guess change the exit code only with {options}: "
        f"{listed(guesses, MAX_GUESSES)}"
    )


def exit_code(report: Reachability, args: argparse.Namespace) -> int:
    """Return the exit code for a report, with the options that make findings count."""
    has_findings = any(each.is_new for each in report.findings)
    if args.fail_on_new_findings:
        # Expectations still count, but differences do not.
        return NEW_FINDINGS if has_findings else Reachability(flows=report.flows).exit_code
    return max(report.exit_code, int(args.fail_on_findings and has_findings))


def _full_name(name: str, namespace: str) -> str:
    """Return a report's name for ``KIND/NAME``, ``SERVICE`` or ``SERVICE.NAMESPACE``."""
    if ":" in name or name.replace(".", "").isdigit():
        raise UsageError(f"{name!r}: an address or a port requires both --from and --to")
    if name == OUTSIDE or name.count("/") > 1:
        return name
    service, *rest = name.split(".")
    return f"{namespace}/{name}" if "/" in name else f"{(*rest, namespace)[0]}/service/{service}"


@contextlib.contextmanager
def _progress() -> Generator[Callable[[str], None]]:
    """Show the latest step of a long run on stderr; a single step can take minutes."""
    steps, is_done, started_at = deque([""], maxlen=1), threading.Event(), time.monotonic()
    is_terminal = sys.stderr.isatty()

    def show() -> None:
        while not is_done.wait(TERMINAL_EVERY_S if is_terminal else LOG_EVERY_S):
            text = f"{time.monotonic() - started_at:.0f} s: {steps[0]}"
            with contextlib.suppress(OSError):
                line = f"{CLEAR_LINE}{text}" if is_terminal else f"{text}\n"
                print(line, end="", file=sys.stderr, flush=True)

    thread = threading.Thread(target=show, name="reach.progress")
    thread.start()
    try:
        yield steps.append
    finally:
        is_done.set()
        thread.join()
        print(CLEAR_LINE * is_terminal, end="", file=sys.stderr, flush=True)
