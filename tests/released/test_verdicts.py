"""``trace``, ``diagnose`` and ``reach`` keep the verdicts of releases, unless those were wrong."""

from __future__ import annotations

import json
import tomllib
from pathlib import Path
from typing import Any

import pytest

from tests.released.checkout import THIS, Checkout
from tests.released.verdicts.recording import INPUTS, differences, digest, verdicts

HERE = Path(__file__).parent
CORRECTIONS = tomllib.loads((HERE / "verdicts/corrections.toml").read_text())
HEALTHY = {"exit_code": 0, "kinds": []}
CRASHED = {"exit_code": 1, "kinds": ["pod-crash"]}
STUCK = {"exit_code": 1, "kinds": ["pod-stuck"]}


def recordings(name: str) -> dict[str, dict[str, Any]]:
    """Return the recordings of an input, by the commit of their release."""
    return {
        file.parent.name.removeprefix("verdicts-"): json.loads(file.read_text())
        for file in sorted(HERE.glob(f"verdicts-*/{name}.json"))
    }


@pytest.mark.e2e
@pytest.mark.parametrize("name", INPUTS)
def test_a_verdict_changes_only_with_evidence(name: str, tmp_path: Path) -> None:
    now = verdicts(Checkout(THIS, tmp_path), name)
    for commit, recording in recordings(name).items():
        corrected = {each["case"]: each["verdict"] for each in CORRECTIONS.get(commit, [])}
        changed = [*differences(recording["verdicts"], corrected, now)]
        assert not changed, "\n".join([f"Compared with {commit}:", *changed])


def test_the_inputs_are_those_that_were_recorded() -> None:
    assert {file.stem for file in HERE.glob("verdicts-*/*.json")} == INPUTS.keys()
    for name in INPUTS:
        recorded = {each["input"] for each in recordings(name).values()}
        assert recorded == {digest(name)}, f"{INPUTS[name]} has changed; add a new file instead"


def test_each_correction_has_a_recorded_case_and_evidence() -> None:
    for commit, entries in CORRECTIONS.items():
        cases = [each["case"] for each in entries]
        assert len(cases) == len({*cases}), "a case has two entries"
        for entry in entries:
            name = entry["case"].partition("/")[0]
            assert entry["case"] in recordings(name)[commit]["verdicts"]
            assert entry["evidence"].strip(), entry["case"]


@pytest.mark.parametrize(
    ("corrected", "now", "message"),
    [
        ({}, HEALTHY, "add the evidence"),
        ({}, CRASHED, "add the evidence"),
        ({"case": HEALTHY}, STUCK, "is stale"),
        ({"case": STUCK}, STUCK, "is stale"),
        ({"case": HEALTHY}, CRASHED, "corrections.toml expects"),
    ],
)
def test_an_unlisted_difference_and_a_wrong_entry_are_reported(
    corrected: dict[str, Any], now: dict[str, Any], message: str
) -> None:
    (found,) = differences({"case": STUCK}, corrected, {"case": now})
    assert message in found
