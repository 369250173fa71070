"""``--podwire-replay``, and the part of a failure report that explains how to use it."""

from __future__ import annotations

import hashlib
import os
import re
import shlex
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.testing.search.plan import ChaosPlan
from podwire.emulator.testing.search.replay_file import Replay, read_replay, schedule_text
from podwire.emulator.testing.simulation.simulation import default_jitter_us

if TYPE_CHECKING:
    from podwire.emulator.testing.cluster import Cluster
    from podwire.emulator.testing.plugin.marker import Settings
    from podwire.emulator.testing.plugin.virtual import VirtualTest

OPTION: Final = "--podwire-replay"
FOLDER: Final = ".podwire-replays"
MAX_NAME: Final = 80
MAX_SHOWN_FAULTS: Final = 50


def replay_of(config: pytest.Config) -> Replay | None:
    """Return the file that the command line names, if any; raise pytest.UsageError."""
    if (path := config.getoption(OPTION)) is None:
        return None
    try:
        return read_replay(os.path.join(config.invocation_params.dir, path))
    except UsageError as error:
        raise pytest.UsageError(f"{OPTION} {path}: {error}") from None


def select(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Keep only the test that the file names."""
    replay = replay_of(config)
    assert replay is not None
    kept = [item for item in items if replay.is_for(item.nodeid)]
    if not kept and not hasattr(config, "workerinput"):
        raise pytest.UsageError(
            f"{OPTION}: the file belongs to {replay.test}, which is not among the selected tests"
        )
    config.hook.pytest_deselected(items=[item for item in items if item not in kept])
    items[:] = kept


def plan_for(config: pytest.Config, settings: Settings) -> ChaosPlan:
    """Return the plan of a test that runs once."""
    replay = replay_of(config)
    if replay is None or replay.seed is None:
        steps = None if replay is None else replay.steps
        return ChaosPlan(settings.seed, steps, jitter_us=default_jitter_us(settings.seed))
    return ChaosPlan(
        replay.seed, replay.steps, jitter_us=replay.jitter_us, setup_seed=replay.setup_seed
    )


def check_used(config: pytest.Config, cluster: Cluster | None) -> None:
    """Raise pytest.UsageError if a test passed without reaching the blocks of its replay."""
    replay = replay_of(config)
    assert replay is not None
    entered = 0 if cluster is None else len(cluster._chaos.measured_s)
    missing = [step.block + 1 for step in replay.steps if step.block >= entered]
    if missing:
        raise pytest.UsageError(
            f"{OPTION}: the file has faults for chaos() block {missing[0]}, which the test did not "
            "enter"
        )


def add_section(
    item: pytest.Item, report: Any, cluster: Cluster | None, test: VirtualTest | None
) -> None:
    """Add the result of a search and the faults of ``chaos()`` to the report of a failed test."""
    plan = test.plan if test is not None else ChaosPlan() if cluster is None else cluster._chaos
    summary = "" if test is None else test.summary
    if not summary and not plan.measured_s:
        return
    run = (None, None) if test is None else (test.settings.seed, test.limit_s)
    try:
        text = _section(item, plan, *run)
    except OSError as error:
        text = f"{schedule_text(plan.injected)}\nThe replay file could not be written: {error}"
    title = "podwire: fault search" if summary else "podwire: faults of chaos()"
    text = f"{summary}\n\n{text}".lstrip()
    if hasattr(report.longrepr, "addsection"):  # --show-capture does not hide these
        report.longrepr.addsection(title, text)
    else:
        report.sections.append((title, text))


def _section(
    item: pytest.Item, plan: ChaosPlan, cluster_seed: int | None, limit_s: int | None
) -> str:
    """Save the faults of a failed test; return them, and the command that replays them."""
    steps = (*plan.injected,)
    path = item.config.getoption(OPTION)
    if path is None:
        cluster_seed = None if cluster_seed == plan.seed else cluster_seed
        run = (plan.seed, cluster_seed, limit_s, plan.setup_seed, plan.jitter_us)
        path = _save(item, Replay(steps, item.nodeid, *run).text())
    # pytest 6 has no ``path``.
    module = getattr(item, "path", None) or item.fspath
    file = os.path.relpath(module, item.config.invocation_params.dir)
    command = shlex.join(["pytest", f"{file}::{item.nodeid.partition('::')[2]}", OPTION, path])
    hidden = len(steps) - MAX_SHOWN_FAULTS
    shown = f"# {hidden} earlier faults are only in the file\n" if hidden > 0 else ""
    shown += f"{schedule_text(steps[-MAX_SHOWN_FAULTS:])}\n" if steps else ""
    return f"{shown}Replay this run:\n{command}"


def _save(item: pytest.Item, text: str) -> str:
    stem = re.sub(r"[^A-Za-z0-9_]+", "-", item.name).strip("-")[:MAX_NAME]
    name = f"{stem}-{hashlib.sha256(text.encode()).hexdigest()[:8]}.yaml"
    folder = item.config.rootpath / FOLDER
    try:
        if not folder.is_dir():
            folder.mkdir(exist_ok=True)
            (folder / ".gitignore").write_text("*\n")
        (folder / name).write_text(text, encoding="utf-8")
    except OSError:  # a read-only checkout
        folder = Path(tempfile.mkdtemp(prefix="podwire-replay-"))
        (folder / name).write_text(text, encoding="utf-8")
    start = item.config.invocation_params.dir
    return str((folder.relative_to(start) if folder.is_relative_to(start) else folder) / name)
