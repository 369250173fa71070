"""The browser sessions that releases saved still open whole, and keep their verdict."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.support.browser_session import replayed_by_command
from tests.support.guide_sections import assert_shown

SESSIONS = sorted(Path(__file__).parent.glob("sessions-*/*.json"))
SAME = "The output is the same as in the recording.\n"
DIFFERENCES = {
    # "podwire heal" prints how many packets the fault has matched.
    "sessions-1/playground.json": (
        "The output differs from the recording after input 8 at 00:11 (podwire heal). "
        "It was recorded with Podwire 0.4.0, and this is "
    ),
}

pytestmark = pytest.mark.e2e


@pytest.mark.parametrize("file", SESSIONS, ids=lambda path: f"{path.parent.name}-{path.stem}")
def test_a_session_opens_whole_and_keeps_its_verdict(file: Path) -> None:
    transcript = replayed_by_command(file.read_bytes())
    for entry in json.loads(file.read_bytes())["inputs"]:
        if entry["type"] == "command":
            assert f"# {entry['text']}".rstrip() in transcript
    comparison = DIFFERENCES.get(f"{file.parent.name}/{file.name}", SAME)
    assert f"\n{comparison}" in transcript, transcript
    assert transcript.endswith("Verdict: solved\n") == (file.stem == "lesson")
    if file.match("sessions-1/lesson.json"):
        assert_shown(transcript, "browser-sessions")


@pytest.mark.parametrize(
    "file", [each for each in SESSIONS if each.stem == "lesson"], ids=lambda path: path.parent.name
)
def test_a_difference_does_not_take_away_a_solution(file: Path) -> None:
    log = json.loads(file.read_bytes())
    log["inputs"][1]["output"] = "1:0"
    transcript = replayed_by_command(json.dumps(log).encode())
    assert f"It was recorded with Podwire {log['podwire']}, and this is" in transcript
    assert transcript.endswith("Verdict: solved\n")
