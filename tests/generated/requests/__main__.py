"""Compares the built-in API server with kube-apiserver on generated requests."""

from __future__ import annotations

import argparse
import contextlib
import logging
import signal
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from tests.generated.harness import parse_seeds
from tests.generated.requests.cases import SUBRESOURCES, VERBS, generate
from tests.generated.requests.judging import Judge, describe
from tests.generated.requests.kinds import KINDS
from tests.generated.requests.servers import OUR_SETTINGS, install, real_server, served_in
from tests.generated.workers import interrupt, on_stop_signals
from tests.support.apiserver.api_comparison import Servers, our_api_server
from tests.support.apiserver.real_apiserver import why_missing

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.generated.requests.model import Case


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(f"python -m {__package__}", description=__doc__)
    add = parser.add_argument
    add("--seeds", type=parse_seeds, default="0:1000", help="A:B or A,B,C (default: %(default)s)")
    add("--verb", nargs="+", choices=VERBS, help="run only the seeds with these verbs")
    add("--subresource", nargs="+", choices=["none", *SUBRESOURCES], help="likewise")
    add("--kind", nargs="+", choices=KINDS, help="likewise")
    add("--no-reduce", action="store_true", help="show the examples as they were generated")
    add("-v", "--verbose", action="store_true", help="print every case with both whole answers")
    add("--serve", type=Path, metavar="DIR", help="only run the real server, until a signal")
    add("--real", type=Path, metavar="DIR", help="use the real server of --serve DIR")
    return parser


def _selected(args: argparse.Namespace) -> list[Case]:
    def is_wanted(case: Case) -> bool:
        values = (case.verb, case.subresource or "none", case.kind.name)
        filters = (args.verb, args.subresource, args.kind)
        return all(not only or value in only for value, only in zip(values, filters, strict=True))

    return list(filter(is_wanted, map(generate, args.seeds)))


def _serve(directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    with contextlib.suppress(KeyboardInterrupt), real_server(directory):
        print(f"Ready for --real {directory}", flush=True)
        signal.pause()


def _judge(args: argparse.Namespace, cases: Sequence[Case]) -> int:
    with contextlib.ExitStack() as stack:

        def temporary() -> Path:
            return Path(stack.enter_context(tempfile.TemporaryDirectory()))

        real = stack.enter_context(served_in(args.real) if args.real else real_server(temporary()))
        ours = stack.enter_context(our_api_server(temporary(), **OUR_SETTINGS))
        install(ours)
        judge = stack.enter_context(contextlib.closing(Judge(Servers(ours, real))))
        results = judge.results(cases)
        if args.verbose:
            print(*map(describe, results), "", sep="\n\n")
        print(judge.report(results, reduces=not args.no_reduce))
    return int(any(result.differences for result in results))


def main(argv: Sequence[str] | None = None) -> int:
    """Return 0 only if cases ran, and none differs."""
    parser = _parser()
    args = parser.parse_args(argv)
    if not args.real and (reason := why_missing()):
        parser.error(reason)
    # The tracebacks of a 500 are printed with --verbose.
    logging.basicConfig(level=logging.ERROR if args.verbose else logging.CRITICAL)
    with on_stop_signals(interrupt):
        if args.serve:
            if args.serve.exists() and any(args.serve.iterdir()):
                parser.error(f"{args.serve} is not empty; remove it, or name another directory")
            _serve(args.serve)
            return 0
        if not (cases := _selected(args)):
            parser.error("no seed matches the filters")
        return _judge(args, cases)


if __name__ == "__main__":
    sys.exit(main())
