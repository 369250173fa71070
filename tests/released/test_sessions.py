"""The browser sessions that releases saved still open whole, and keep their verdict."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from tests.support.browser_session import replayed_by_command
from tests.support.guide_sections import assert_shown

SESSIONS = sorted(Path(__file__).parent.glob("sessions-*/*.json"))
# Generated names differ, and so can the choice among equal nodes or endpoints: they share their
# random numbers with the IDs of API requests and default roles, which RBAC has changed.
# A recording has only digests, so these are its release's lines without such values and times.
RECORDED = {
    "lesson": (
        r"pod/client +1/1 +Running +0 +\ds +10\.2\.50\.3 +node-0",
        r"pod/web +1/1 +Running +0 +\ds +10\.2\.34\.3 +node-1",
        r"/web-\w{5} +IPv4 +<unset> +<unset>",
        r'Service web +spec.selector.app changed from "website" to "web"',
    ),
    "playground": (
        r"shop-c8656dd94-\w{5} +1/1 +Running +0 +10s +10\.244\.\d\.\d +node-\d",
        r"10\.244\.0\.1 dev cali\w{11} scope link",
        r"2 packets transmitted, 2 received",
        r"healed: node-0 ↔ node-1 is cut",
    ),
}
# The first command that prints a generated name.
FIRST_DIFFERENCE = {
    "lesson": "input 1 at 00:00 (kubectl get pods,endpointslices -o wide)",
    "playground": "input 4 at 00:09 (kubectl get pods -o wide; serf members; ip route)",
}

pytestmark = pytest.mark.e2e


@pytest.mark.parametrize("file", SESSIONS, ids=lambda path: f"{path.parent.name}-{path.stem}")
def test_a_session_opens_whole_and_keeps_its_verdict(file: Path) -> None:
    transcript = replayed_by_command(file.read_bytes())
    for entry in json.loads(file.read_bytes())["inputs"]:
        if entry["type"] == "command":
            assert f"# {entry['text']}".rstrip() in transcript
    assert f"differs from the recording after {FIRST_DIFFERENCE[file.stem]}." in transcript
    for line in RECORDED[file.stem]:
        assert re.search(line, transcript), transcript
    assert {*re.findall(r"status=(\d+)", transcript)} == {"0"}, transcript
    assert transcript.endswith("Verdict: solved\n") == (file.stem == "lesson")
    if file.match("sessions-1/lesson.json"):
        assert_shown(transcript, "browser-sessions")


@pytest.mark.thorough("sessions-1")
@pytest.mark.parametrize(
    "file", [each for each in SESSIONS if each.stem == "lesson"], ids=lambda path: path.parent.name
)
def test_a_difference_does_not_take_away_a_solution(file: Path) -> None:
    log = json.loads(file.read_bytes())
    log["inputs"][1]["output"] = "1:0"
    transcript = replayed_by_command(json.dumps(log).encode())
    assert f"It was recorded with Podwire {log['podwire']}, and this is" in transcript
    assert transcript.endswith("Verdict: solved\n")
