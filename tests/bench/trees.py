"""A version of Podwire to measure: the working tree, or a commit of this repository."""

from __future__ import annotations

import contextlib
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.released.checkout import provide_orjson
from tests.support.harness import Podwire
from tests.support.net import compiled_copy
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

# For the largest cluster on a machine that has other work as well.
WITHIN_S: Final = 900.0
LAUNCHER: Final = (sys.executable, "-I", "-S", str(Path(__file__).with_name("launcher.py")))


class Cost(NamedTuple):
    """What a command used, and its standard output."""

    cpu_s: float  # user and system time of the command and its descendants
    peak_mb: float  # the peak resident memory of the largest of these processes that has exited
    output: str


class Started(NamedTuple):
    """A running cluster, and what ``podwire up`` took until it returned."""

    podwire: Podwire
    elapsed_s: float
    cpu_s: float  # of the command and of all processes of the cluster


def _launch(podwire: Podwire, argv: Sequence[str], *, check: bool = True) -> tuple[float, Cost]:
    """Run a command, and return its elapsed time and its cost."""
    with tempfile.NamedTemporaryFile("r", prefix="pw-bench-") as report:
        done = podwire.run([*LAUNCHER, report.name, *argv], check=check, timeout_s=WITHIN_S)
        elapsed_s, cpu_s, peak_kib = map(float, report.read().split())
    return elapsed_s, Cost(cpu_s, peak_kib * 1.024 / 1000, done.out)


def benchmarks(source: Path) -> dict[str, str]:
    """Return the module of each benchmark in a checkout; the folders differ between commits."""
    return {
        path.stem.removeprefix("bench_"): ".".join(path.relative_to(source).with_suffix("").parts)
        for path in sorted((source / "tests/bench").rglob("bench_*.py"))
    }


class Tree:
    """A source tree with separate bytecode and caches, regardless of ``.pyc`` settings."""

    def __init__(self, name: str, source: Path, folder: Path) -> None:
        self.name = name
        self.source = source
        self._folder = folder
        # The first release had three packages, and no cluster DNS to leave out.
        is_first = not (source / "podwire").is_dir()
        self._program = (sys.executable, "-m", "emulator.cli.main" if is_first else "podwire")
        self._without_dns = () if is_first else ("--no-dns",)

    def benchmark(self, name: str) -> str:
        """Return the module of a benchmark in this version, for ``python -m``."""
        return benchmarks(self.source)[name]

    def tools(self, name: str = "bench") -> Podwire:
        """What runs commands for a cluster of this version."""
        podwire = Podwire(self._folder / "home", name)
        podwire.env.pop("PYTHONDONTWRITEBYTECODE", None)
        podwire.env |= {
            "PYTHONPATH": str(self.source),
            "PYTHONSAFEPATH": "1",
            "PYTHONPYCACHEPREFIX": str(self._folder / "bytecode"),
            "XDG_CACHE_HOME": str(self._folder / "cache"),
            "KUBECONFIG": str(podwire.home / name / "kubeconfig"),
        }
        return podwire

    def cost(
        self, argv: Sequence[str], *, env: Mapping[str, str] | None = None, check: bool = True
    ) -> Cost:
        """Run a command, such as ``[sys.executable, "-m", "podwire", ...]``, with this version.

        ``env`` adds variables, and ``check`` fails unless the exit code is 0.  Descendants count
        until the command exits.  The first command that imports a module also compiles it, so run
        a small job before the one that you measure.
        """
        podwire = self.tools()
        podwire.env |= env or {}
        return _launch(podwire, argv, check=check)[1]

    @contextlib.contextmanager
    def cluster(
        self, nodes: int, *options: str, name: str = "bench", dns: bool = False
    ) -> Iterator[Podwire]:
        """A cluster; entering it is ``podwire up``, leaving it ``podwire down``."""
        podwire = self.tools(name)
        try:
            podwire.run([*self._up(name, nodes, dns=dns), *options], timeout_s=WITHIN_S)
            yield podwire
        finally:
            self.down(podwire)

    @contextlib.contextmanager
    def measured_cluster(self, nodes: int, *, dns: bool = False) -> Iterator[Started]:
        """Like ``cluster``, with the cost of its start."""
        podwire = self.tools()
        try:
            elapsed_s, cost = _launch(podwire, self._up(podwire.name, nodes, dns=dns))
            yield Started(podwire, elapsed_s, cost.cpu_s)
        finally:
            self.down(podwire)

    def _up(self, name: str, nodes: int, *, dns: bool) -> list[str]:
        without = () if dns else self._without_dns
        return [*self._program, "up", "--name", name, "--detach", f"--nodes={nodes}", *without]

    def down(self, podwire: Podwire) -> None:
        """Remove a cluster, if it exists."""
        down = [*self._program, "down", "--name", podwire.name]
        podwire.run(down, check=False, timeout_s=WITHIN_S)

    def up_and_down(self, nodes: int = 3, name: str = "bench") -> None:
        """Start a cluster and take it down."""
        with self.cluster(nodes, name=name):
            pass


@contextlib.contextmanager
def tree(commit: str = "", *, compiled: bool = False, warm: bool = True) -> Iterator[Tree]:
    """The working tree, or a commit; if ``warm``, one cluster has run, so that it has bytecode.

    ``compiled`` gives a copy of the working tree with the packet path in C, as in a wheel.
    """
    assert not (commit and compiled), "only the working tree can be compiled"
    folder = Path(tempfile.mkdtemp(prefix="pw-bench-"))
    try:
        source = ROOT
        if compiled:
            source = folder / "source"
            compiled_copy.create(source)
        elif commit:
            source = folder / "source"
            source.mkdir()
            packed = subprocess.run(["git", "archive", commit], cwd=ROOT, stdout=subprocess.PIPE)
            if packed.returncode:
                sys.exit(f"no commit {commit!r} in this repository")
            subprocess.run(["tar", "-x"], cwd=source, input=packed.stdout, check=True)
            provide_orjson(source)
        made = Tree(commit or ("compiled" if compiled else "working tree"), source, folder)
        if warm:
            made.up_and_down()
        yield made
    finally:
        shutil.rmtree(folder, ignore_errors=True)
