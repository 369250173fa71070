"""A replay file names the same run however an editor has saved it."""

from __future__ import annotations

import json
import random
import textwrap
from typing import TYPE_CHECKING

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from podwire import UsageError
from podwire.testing.schedule import read_timetable
from podwire.testing.search.core.scope import Arguments
from podwire.testing.search.core.steps import SECOND, Step
from podwire.testing.search.failure import Failure
from podwire.testing.search.replay_file import Replay, read_replay, schedule_text

if TYPE_CHECKING:
    from pathlib import Path

STEPS = (
    Step(0, SECOND, "cut", ("web", "no"), (("one_way", True),), 0),
    Step(2 * SECOND, 0, "reset", ("web",), (), 0),
    Step(0, SECOND, "crash", ("node-1",), (), 1),
    Step(SECOND, SECOND, "hang", ("deployment/web",), (), 3),
)
SEEDS = st.integers(0, 2**32)
REPLAYS = st.builds(
    Replay,
    st.sets(st.sampled_from(STEPS)).map(lambda kept: tuple(s for s in STEPS if s in kept)),
    st.sampled_from(["test_a.py::test_b", "test_ü.py::test_b[it's\n# seed: 1]", "t.py::b[😀]"]),
    SEEDS,
    st.none() | SEEDS,
    st.none() | st.integers(1, 10_000),
    *[st.none()] * 5,
    st.just(()),
    st.none(),
)
# With characters that YAML treats as line breaks, or does not permit.
TEXTS = st.text("a :#'\"\\\t\n\x00\x7f\x85\u2028\ufeffü😀", min_size=1)
ENCODINGS = st.sampled_from(["utf-8", "utf-8-sig", "utf-16"])


def version_1(replay: Replay) -> str:
    fields = {name: value for name, value in replay._asdict().items() if value is not None}
    del fields["steps"], fields["pod_nodes"]
    comments = "".join(f"# {name}: {json.dumps(value)}\n" for name, value in fields.items())
    return comments + schedule_text(replay.steps)


def older(replay: Replay, version: int) -> str:
    return replay.text().replace("version: 10", f"version: {version}", 1)


def reformatted(replay: Replay) -> str:
    return yaml.safe_dump(yaml.safe_load(replay.text()), allow_unicode=replay.failure is None)


def edited(text: str, rng: random.Random) -> str:
    lines = textwrap.indent(text, " " * rng.choice([0, 2, 4])).splitlines()
    lines = [line + " " * rng.randrange(3) for line in lines]
    start = rng.choice([[], [""], ["---"], ["# a note"]])
    return rng.choice(["\n", "\r\n"]).join([*start, *lines, *[""] * rng.randrange(3)])


@given(REPLAYS, st.sampled_from([Replay.text, version_1, reformatted]), SEEDS, ENCODINGS)
def test_an_edited_file_names_the_same_run(tmp_path_factory, replay, write, seed, encoding) -> None:
    file = tmp_path_factory.getbasetemp() / "edited.yaml"
    file.write_bytes(edited(write(replay), random.Random(seed)).encode(encoding))
    assert read_replay(str(file)) == replay


@given(REPLAYS, st.none() | SEEDS, st.none() | st.integers(0, 300))
def test_versions_2_to_4_keep_their_seeds(tmp_path_factory, replay, setup_seed, jitter_us) -> None:
    file = tmp_path_factory.getbasetemp() / "versions.yaml"
    file.write_text(older(replay, 2))
    assert read_replay(str(file)) == replay
    newer = replay._replace(setup_seed=setup_seed, jitter_us=jitter_us)
    for version in (3, 4):
        file.write_text(older(newer, version))
        assert read_replay(str(file)) == newer


@pytest.mark.parametrize("value", ["true", "false"])
@pytest.mark.parametrize(
    ("version", "field"),
    [
        (5, "callback_jitter"),
        (6, "portable_order"),
        (7, "linux_sockets"),
        (8, "exact_faults"),
        (8, "detects_interfaces"),
        (9, "complete_detours"),
        (10, "checks_loopback_source"),
    ],
)
def test_a_retired_field_has_no_effect_and_is_not_written(tmp_path, version, field, value) -> None:
    file, written = tmp_path / "replay.yaml", Replay(STEPS, seed=1)
    file.write_text(f"{older(written, version)}{field}: {value}\n")
    assert read_replay(str(file)) == written
    assert field not in read_replay(str(file)).text()


def test_the_error_for_an_unknown_field_offers_no_retired_one(tmp_path: Path) -> None:
    (file := tmp_path / "replay.yaml").write_text("{version: 10, seed: 1, faults: [], sede: 2}")
    with pytest.raises(UsageError, match="start_date, failure, chaos"):
        read_replay(str(file))


@given(REPLAYS, TEXTS, TEXTS, st.sampled_from([Replay.text, reformatted]))
def test_a_file_records_the_failure(tmp_path_factory, replay, code, name, write) -> None:
    recorded = replay._replace(
        podwire="1.0",
        start_date="2030-05-05T00:00:00+00:00",
        failure=Failure("Outer.Error", name, 3, "<lambda>", code),
        chaos=Arguments(tuple(sorted(("no", name or "a"))), max_duration=90.5, control_plane=True),
        pod_nodes=(("web", "node-1"),),
    )
    file = tmp_path_factory.getbasetemp() / "failure.yaml"
    file.write_text(write(recorded), encoding="utf-8")
    assert read_replay(str(file)) == recorded


@pytest.mark.parametrize("steps", [STEPS[:2], STEPS[2:3], ()])
def test_a_file_with_one_block_is_a_schedule(steps: tuple[Step, ...]) -> None:
    text = Replay(steps, "test_a.py::test_b", 7, failure=Failure("KeyError")).text()
    assert read_timetable(text) == read_timetable(schedule_text(steps))


@pytest.mark.parametrize(
    "fault",
    [
        "for: 1s, cut: [a, b], loss: 20",
        "cut: a, loss: 20%, one_way: true",
        "slow: a, delay: 1s",
        "incident: dns-race, nodes: node-0",
        "delete_pod: a, namespace: shop",
        "rollout_restart: deployment/a",
        "for: 2s, drain: node-0",
    ],
)
def test_a_written_fault_means_the_same_as_in_a_schedule(tmp_path: Path, fault: str) -> None:
    text = f"- {{at: 1s, {fault}}}\n"
    (file := tmp_path / "replay.yaml").write_text(text)
    (step,) = read_replay(str(file)).steps
    assert read_timetable([step.entry()]) == read_timetable(text)


def test_a_file_with_several_blocks_is_no_schedule() -> None:
    with pytest.raises(UsageError, match="--podwire-replay"):
        read_timetable(Replay(STEPS, "test_a.py::test_b", 7).text())


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("", "empty"),
        ("# seed: x\n[]", "seed: expected"),
        ("- {melt: a}", "expected one of"),
        ("{version: 2, seed: 1, faults: [], sede: 2}", "unknown field 'sede'"),
        ("{version: 2, faults: []}", "'seed' is missing"),
        ("{version: 2, seed: '1', faults: []}", "seed: expected an integer"),
        ("{version: 2, seed: 1, seed: 2, faults: []}", "seed"),
        ("{version: 5, seed: 1, faults: [], callback_jitter: 1}", "expected true or false"),
        ("{version: 5, seed: 1, faults: [], start_date: soon}", "start_date: expected a date"),
        ("{version: 6, seed: 1, faults: [], portable_order: 1}", "expected true or false"),
        ("{version: 8, seed: 1, faults: [], exact_faults: 1}", "expected true or false"),
        ("{version: 11, seed: 1, faults: []}", "upgrade Podwire"),
        ("{version: 4, seed: 1, faults: [], failure: x}", "failure: expected a mapping"),
        ("{version: 4, seed: 1, faults: [], failure: {}}", "'type' is missing"),
        ("{version: 4, seed: 1, faults: [], failure: {typ: x}}", "failure: unknown field 'typ'"),
        ("{version: 4, seed: 1, faults: [], failure: {type: x, line: y}}", "failure.line: exp"),
        ("{version: 4, seed: 1, faults: [], chaos: {seed: [a]}}", "chaos: unknown field 'seed'"),
        ("{version: 4, seed: 1, faults: [], chaos: {targets: a}}", "chaos.targets: expected a"),
        ("{version: 4, seed: 1, faults: [], pod_nodes: {a: []}}", "pod_nodes: expected a pod"),
        ("{version: 3, seed: 1, faults: [], jitter_us: -1}", "jitter_us: expected 0 to"),
        ("{version: 2, seed: 1, faults: }", "faults: expected a list"),
        ("{version: 2, seed: 1, faults: [{block: 0, cut: a}]}", "block: expected 1 or more"),
    ],
)
def test_a_bad_file_is_rejected(tmp_path: Path, text: str, error: str) -> None:
    (file := tmp_path / "replay.yaml").write_text(text)
    with pytest.raises(UsageError, match=error):
        read_replay(str(file))
