"""Runs sections one after the other, so that one failure does not lose the other results."""

from __future__ import annotations

import argparse
import contextlib
import functools
import signal
import subprocess
import sys
import time
import tomllib
import traceback
from typing import TYPE_CHECKING, Final

import pytest

from tests.bench import costs
from tests.bench.features import table as features
from tests.bench.results import page, readme, starts, traffic, workloads
from tests.bench.results.setup import TRIAL, Setup, Sizes
from tests.bench.rows import machine, table_without
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from pathlib import Path

    Section = Callable[[Setup], Iterator[str]]

PAGE: Final = "docs/benchmarks.md"
# The sections with a table in this page are measured only when they are named.
REGRESSIONS: Final = "tests/bench/costs/README.md"
SECTIONS: Final = {
    "start": starts.start,
    "traffic": traffic.traffic,
    "large": starts.large,
    "pods": workloads.pods,
    "services": workloads.services,
    "etcd": workloads.etcd,
    "lessons": workloads.lessons,
}
# Of a time limit, one section may use at most this share, so that others run if it hangs.
MAX_SHARE: Final = 1 / 3


def _topic(name: str, setup: Setup) -> Iterator[str]:
    return table_without(setup.base.name, costs.rows_of(name, setup.working, setup.base))


def all_sections() -> dict[str, Section]:
    """Return the sections by name, including those that have no sizes for a trial."""
    topics = {f"costs.{name}": functools.partial(_topic, name) for name in costs.topics()}
    return SECTIONS | {"features": lambda setup: features.lines(setup.working)} | topics


@contextlib.contextmanager
def _time_limit(seconds: float | None) -> Iterator[None]:
    """Interrupt the block with SystemExit, which asyncio does not swallow; None is no limit."""
    if seconds is None:
        yield
        return
    if seconds <= 0:
        sys.exit("no time is left")
    signal.signal(signal.SIGALRM, lambda *_: sys.exit(f"not finished within {seconds:.0f} s"))
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


def _measure(section: Section, setup: Setup, within_s: float | None) -> str | None:
    """Print a section's table line by line, and return it; None if the section fails."""
    lines = []
    try:
        with _time_limit(within_s):
            for line in section(setup):
                print(line, flush=True)
                lines.append(line)
    except Exception, SystemExit, pytest.fail.Exception, pytest.skip.Exception:
        traceback.print_exc()
        return None
    return "\n".join(lines)


def _source() -> str:
    """Describe the host, the version and the commit."""
    # The installed metadata keeps the previous version until the next installation.
    version = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
    source = f"{machine()}, Podwire {version}"
    command = ("git", "rev-parse", "--short=8", "HEAD")
    commit = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stdout
    return f"{source} at commit {commit.strip()}" if commit else source


def _regressions(root: Path) -> set[str]:
    return set(page.blocks((root / REGRESSIONS).read_text()))


def write(root: Path, name: str, table: str, source: str) -> None:
    """Write a section's table into its page, and update the README's figures."""
    path = root / (REGRESSIONS if name in _regressions(root) else PAGE)
    path.write_text(page.with_table(path.read_text(), name, table, source))
    path = root / "README.md"
    path.write_text(readme.with_figures(path.read_text(), (root / PAGE).read_text()))


def _options(arguments: Sequence[str], known: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.bench.results")
    parser.add_argument("sections", nargs="*", metavar="SECTION", help=", ".join(known))
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--write", action="store_true", help=f"update {PAGE} and the README")
    mode.add_argument("--trial", action="store_true", help="tiny sizes, where a section has them")
    parser.add_argument("--pure", action="store_true", help="do not compile the packet path")
    parser.add_argument("--minutes", type=float, help="fail the sections that would take longer")
    options = parser.parse_args(arguments)
    if unknown := [name for name in options.sections if name not in known]:
        parser.error(f"unknown section {unknown[0]!r} (there are: {', '.join(known)})")
    of_the_page = [name for name in known if name not in _regressions(ROOT)]
    options.sections = options.sections or (list(SECTIONS) if options.trial else of_the_page)
    return options


def main(arguments: Sequence[str]) -> int:
    """Print the tables, and return 1 if a section failed; the page keeps its previous table."""
    sections = all_sections()
    options = _options(arguments, list(sections))
    # A benchmark that is terminated still takes its cluster down.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    source, failed, run_began_at = _source(), [], time.monotonic()
    print(f"Measured on {source}.", flush=True)
    with contextlib.ExitStack() as stack:
        setup = Setup(stack, TRIAL if options.trial else Sizes(), compiles=not options.pure)
        for name in options.sections:
            began_at, within_s = time.monotonic(), None
            if options.minutes is not None:
                limit_s = options.minutes * 60
                within_s = min(limit_s * MAX_SHARE, run_began_at + limit_s - began_at)
            print(f"\n== {name}\n", flush=True)
            text = _measure(sections[name], setup, within_s)
            print(f"\n{name} took {time.monotonic() - began_at:.0f} s", file=sys.stderr)
            if text is None:
                failed.append(name)
            elif options.write:
                write(ROOT, name, text, source)
    if failed:
        print(f"\nfailed sections: {' '.join(failed)}", file=sys.stderr)
    return 1 if failed else 0
