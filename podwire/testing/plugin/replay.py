"""Finds the replay files of a test, reports their results, and saves a failed run as one."""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
import shlex
import tempfile
from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.output_file import write_output_file
from podwire.emulator.base.version import VERSION
from podwire.testing.plugin.marker import WHERE
from podwire.testing.plugin.spreading import id_of_test
from podwire.testing.plugin.terminal_summary import REPLAY_PROPERTY
from podwire.testing.search import verdicts
from podwire.testing.search.failure import Failure
from podwire.testing.search.plan import ChaosPlan
from podwire.testing.search.replay_file import Replay, read_replay, schedule_text
from podwire.testing.simulation.simulation import default_jitter_us

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.testing.cluster import Cluster
    from podwire.testing.plugin.marker import Settings
    from podwire.testing.search.runs import Outcome, Run


OPTION: Final = "--podwire-replay"
FOLDER: Final = ".podwire-replays"
# The attribute of an item that has the path of the file which its search has already written.
SAVED_PATH: Final = "podwire_saved_path"
MAX_NAME: Final = 80
MAX_SHOWN_FAULTS: Final = 50
RAN_ONCE: Final = (
    "nearby runs need virtual time, without @given; in real time, a replay is repeated if the "
    "marker has explore or replay, unless an option such as --pdb is given"
)
ONLY_FAULTS: Final = (
    "schedule() tries the file's seed and nearby runs only for podwire_cluster in virtual time, "
    "without @given, explore or replay"
)


class ReplayFile(NamedTuple):
    """A file that a test replays."""

    # Its path, for messages and commands.
    name: str
    replay: Replay
    # Whether the test passes it to ``schedule()``.
    is_scheduled: bool = False
    # False once a nearby run has failed instead of the file's.
    is_exact: bool = True


class RepeatedTest(Protocol):
    """What the report needs of a test that may have run many times."""

    # What a search or a replay found, and the plan of the run that failed.
    summary: str
    plan: ChaosPlan
    # The failure, if only a fork had it, and the file that the run belongs to.
    failure: Failure | None
    replayed: ReplayFile | None
    cluster_seed: int
    start_date: str | None
    limit_s: int | None


def replay_of(config: pytest.Config) -> ReplayFile | None:
    """Return the file that the command line names, if any; raise pytest.UsageError."""
    if (path := config.getoption(OPTION)) is None:
        return None
    try:
        return ReplayFile(path, read_replay(os.path.join(config.invocation_params.dir, path)))
    except UsageError as error:
        raise pytest.UsageError(f"{OPTION} {path}: {error}") from None


def files_of_marker(item: pytest.Item, settings: Settings) -> list[ReplayFile]:
    """Return the files of the marker's ``replay``; raise pytest.UsageError."""
    start = item.config.invocation_params.dir
    files = []
    for given in settings.options.get("replay", ()):
        path = item.path.parent / given
        if not path.exists() and (start / given).exists():
            path = start / given
        try:
            replay = read_replay(str(path))
        except UsageError as error:
            raise pytest.UsageError(f"{WHERE}: replay: {given}: {error}") from None
        if replay.seed is None:
            raise pytest.UsageError(
                f"{WHERE}: replay: {given} is a plain schedule; pass it to schedule(), or name "
                f"the file from {FOLDER} that the failure's report shows"
            )
        files.append(ReplayFile(os.path.relpath(path, start), replay))
    return files


def select(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Keep only the test that the file names."""
    file = replay_of(config)
    assert file is not None
    _warn_of_lost_configuration(config, file.name)
    replay = file.replay
    kept = [item for item in items if replay.is_for(item.nodeid)]
    if not kept and not hasattr(config, "workerinput"):
        raise pytest.UsageError(
            f"{OPTION}: the file belongs to {replay.test}, which is not among the selected tests"
        )
    config.hook.pytest_deselected(items=[item for item in items if item not in kept])
    items[:] = kept


def _warn_of_lost_configuration(config: pytest.Config, name: str) -> None:
    """Warn if the replay file's path may have made pytest miss the project's configuration.

    pytest looks for its configuration before it knows Podwire's options.  It therefore takes the
    FILE of ``--podwire-replay FILE`` for a test's path, and searches near that.
    """
    start = config.invocation_params.dir
    is_outside = not Path(os.path.abspath(start / name)).is_relative_to(start)
    has_configuration = config.inipath is not None and start.is_relative_to(config.inipath.parent)
    terminal = config.pluginmanager.get_plugin("terminalreporter")
    if (
        OPTION in config.invocation_params.args
        and is_outside
        and not has_configuration
        and terminal
    ):
        terminal.write_line(
            "podwire: pytest took the replay file for a test's path, and may have missed the "
            f"project's configuration; write {OPTION}={shlex.quote(name)}",
            yellow=True,
        )


def plan_for(config: pytest.Config, settings: Settings) -> ChaosPlan:
    """Return the plan of a test in real time."""
    file = replay_of(config)
    return plan_of(None if file is None else file.replay, settings)


def plan_of(replay: Replay | None, settings: Settings) -> ChaosPlan:
    """Return the plan of a test that runs once."""
    if replay is None or replay.seed is None:
        steps = None if replay is None else replay.steps
        return ChaosPlan(settings.seed, steps, jitter_us=default_jitter_us(settings.seed))
    return ChaosPlan(
        replay.seed, replay.steps, jitter_us=replay.jitter_us, setup_seed=replay.setup_seed
    )


def plan_after(run: Run, outcome: Outcome, *, is_virtual: bool) -> ChaosPlan:
    """Return the plan of a run with a fixed schedule that has failed in a fork."""
    plan = ChaosPlan(
        run.choice.seed,
        injected=[*(run.choice.steps or ())],
        measured_s=[*outcome.lengths_s],
        scopes=[*outcome.scopes],
        hosts={*outcome.hosts},
    )
    if is_virtual:  # real time has neither random delays nor a shared setup
        run.apply_to(plan)
    return plan


def check_used(item: pytest.Item, cluster: Cluster | None) -> None:
    """Check and report a test that has passed with ``--podwire-replay``."""
    file = replay_of(item.config)
    assert file is not None
    check_blocks(file, 0 if cluster is None else len(cluster._chaos.measured_s))
    if file.replay.seed is not None and not _is_reported(item, file.name):
        report_pass(item, file, 1, [RAN_ONCE])


def check_blocks(file: ReplayFile, entered: int) -> None:
    """Raise pytest.UsageError if a test passed without reaching the blocks of its replay."""
    missing = [step.block + 1 for step in file.replay.steps if step.block >= entered]
    if missing:
        raise pytest.UsageError(
            f"{file.name}: the file has faults for chaos() block {missing[0]}, which the test did "
            "not enter"
        )


def report_pass(item: pytest.Item, file: ReplayFile, runs: int, remarks: Sequence[str]) -> None:
    """Add to pytest's summary that the file's failure was not reproduced."""
    text = verdicts.not_reproduced(file.name, file.replay, runs, VERSION, remarks=remarks)
    item.user_properties.append((REPLAY_PROPERTY, text))


def report_scheduled(
    item: pytest.Item, files: Iterable[tuple[str, Replay]], runs: int, remark: str = ONLY_FAULTS
) -> None:
    """Report the files that a passed test has given to ``schedule()``, unless that has happened."""
    for path, replay in files:
        if not _is_reported(item, path):
            report_pass(item, ReplayFile(path, replay, is_scheduled=True), runs, [remark])


def _is_reported(item: pytest.Item, path: str) -> bool:
    texts = (str(text) for name, text in item.user_properties if name == REPLAY_PROPERTY)
    return any(text.startswith(f"{path}: ") for text in texts)


def add_section(
    item: pytest.Item,
    report: Any,
    error: BaseException | None,
    cluster: Cluster | None,
    test: RepeatedTest | None,
) -> None:
    """Add the result of a search or a replay, and the faults of ``chaos()``, to a failure."""
    plan = test.plan if test is not None else ChaosPlan() if cluster is None else cluster._chaos
    summary = "" if test is None else test.summary
    if not summary and not plan.measured_s:
        return
    if isinstance(error, pytest.UsageError):
        # The file does not fit the test, so there is no failure to compare or to replay.
        return
    failure = None if error is None else Failure.of(error)
    file = None
    if test is not None:
        failure, file = test.failure or failure, test.replayed
    file = file or replay_of(item.config)
    if not summary and failure is not None and file is not None and file.replay.seed is not None:
        # The test ran in real time.
        summary = verdicts.failed(file.name, file.replay, failure, (), VERSION)

    try:
        text = _section(item, report, replay_of_run(item, plan, test, failure), file)
    except OSError as problem:
        text = f"{schedule_text(plan.injected)}\nThe replay file could not be written: {problem}"
    title = "podwire: faults of chaos()"
    if summary:
        title = "podwire: fault search" if file is None else "podwire: replay"
    text = f"{summary}\n\n{text}".strip()
    if hasattr(report.longrepr, "addsection"):  # --show-capture does not hide these
        report.longrepr.addsection(title, text)
    else:
        report.sections.append((title, text))


def replay_of_run(
    item: pytest.Item, plan: ChaosPlan, test: RepeatedTest | None, failure: Failure | None
) -> Replay:
    """Return what a replay file records about the run that has just failed."""
    steps = (*plan.injected,)
    block = steps[0].block if steps else 0
    names = {name for step in steps for name in step.names}
    # A workload whose pods are on several nodes does not identify one.
    node_counts = Counter(pod for pod, _ in plan.hosts)
    pod_nodes = [(pod, node) for pod, node in plan.hosts if node in names and node_counts[pod] == 1]
    return Replay(
        steps,
        test=id_of_test(item),
        seed=plan.seed,
        cluster_seed=None if test is None or test.cluster_seed == plan.seed else test.cluster_seed,
        time_limit=None if test is None else test.limit_s,
        setup_seed=plan.setup_seed,
        jitter_us=plan.jitter_us,
        start_date=None if test is None else test.start_date,
        podwire=VERSION,
        failure=failure,
        chaos=plan.scopes[block].arguments if block < len(plan.scopes) else None,
        pod_nodes=tuple(sorted(pod_nodes)),
    )


def _section(item: pytest.Item, report: Any, run: Replay, file: ReplayFile | None) -> str:
    """Return the faults of a failed run and how to repeat it; save it unless it is a file's."""
    hidden = len(run.steps) - MAX_SHOWN_FAULTS
    text = f"# {hidden} earlier faults are only in the file\n" if hidden > 0 else ""
    if run.steps:
        text += f"{schedule_text(run.steps[-MAX_SHOWN_FAULTS:])}\n"

    module = os.path.relpath(item.path, item.config.invocation_params.dir)
    test = f"{module}::{id_of_test(item).partition('::')[2]}"
    if file is not None and file.is_exact:
        path = file.name
    else:
        if file is not None and file.is_scheduled:
            # The test no longer shows the arguments, so a guess must not become a record.
            run = run._replace(chaos=file.replay.chaos)
        path = save(item.config, item.name, run.text(), vars(item).pop(SAVED_PATH, None))
        # xdist sends a report's attributes to its controller; see ``receive``.
        vars(report)["podwire_replay_file"] = {
            "text": run.text(),
            "path": path,
            "test": test,
            "node_id": id_of_test(item),
        }
    if file is not None and not file.is_exact:
        text += (
            f"To replace the file with this run:\n{shlex.join(['cp', '--', path, file.name])}\n\n"
        )
    if file is not None and file.is_scheduled:
        return text
    # pytest would take a separate path for a test's; see ``_warn_of_lost_configuration``.
    words = [shlex.join(["pytest", test]), f"{OPTION}={shlex.quote(path)}"]
    if directory := item.config.getoption("--podwire-kubernetes"):
        words.append(shlex.quote(f"--podwire-kubernetes={directory}"))
    return f"{text}Replay this run:\n{' '.join(words)}"


def receive(config: pytest.Config, report: Any) -> None:
    """Save the replay file in a worker's report here, and let the report's commands name it."""
    saved = report.podwire_replay_file
    try:
        path = _save_as(config, os.path.basename(saved["path"]), saved["text"])
    except OSError as problem:
        text = f"It could not be written on this machine: {problem}\n\n{saved['text']}"
        report.sections.append(("podwire: replay file", text))
        return
    module, _, name = saved["node_id"].partition("::")
    test = saved["test"]
    if (config.rootpath / module).is_file():
        test = f"{os.path.relpath(config.rootpath / module, config.invocation_params.dir)}::{name}"
    for sections in (getattr(report.longrepr, "sections", []), report.sections):
        for index, (title, text, *rest) in enumerate(sections):
            if title.startswith("podwire: "):
                local = text.replace(shlex.quote(saved["path"]), shlex.quote(path))
                local = local.replace(
                    shlex.join(["pytest", saved["test"]]), shlex.join(["pytest", test])
                )
                sections[index] = (title, local, *rest)
    saved["path"] = path


def save(config: pytest.Config, test_name: str, text: str, path: str | None = None) -> str:
    """Write a replay file atomically, under a new name unless it has a ``path``; return that."""
    if path is not None:
        with contextlib.suppress(FileNotFoundError):  # its directory has been removed
            write_output_file(config.invocation_params.dir / path, text.encode())
            return path
    stem = re.sub(r"[^A-Za-z0-9_]+", "-", test_name).strip("-")[:MAX_NAME]
    return _save_as(config, f"{stem}-{hashlib.sha256(text.encode()).hexdigest()[:8]}.yaml", text)


def _save_as(config: pytest.Config, name: str, text: str) -> str:
    folder = config.rootpath / (config.getini("podwire_replay_dir") or FOLDER)
    try:
        if not folder.is_dir():
            folder.mkdir(parents=True, exist_ok=True)
            (folder / ".gitignore").write_text("*\n")
        write_output_file(folder / name, text.encode())
    except OSError:  # a read-only checkout
        folder = Path(tempfile.mkdtemp(prefix="podwire-replay-"))
        write_output_file(folder / name, text.encode())
    start = config.invocation_params.dir
    return str((folder.relative_to(start) if folder.is_relative_to(start) else folder) / name)
