"""How the API server handles objects of every kind: defaults, columns, rejections."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.apiserver.kind_transcripts import answer_all

FOLDER = Path(__file__).with_name("transcripts")
TRANSCRIPTS = {path.stem: path.read_text() for path in FOLDER.glob("*.txt")}


# The longest of them.
SLOW = "refusals"


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(SLOW, marks=pytest.mark.slow),
        *(each for each in sorted(TRANSCRIPTS) if each != SLOW),
    ],
)
async def test_responses_for_kinds_match_the_transcript(name: str) -> None:
    assert await answer_all(TRANSCRIPTS[name]) == TRANSCRIPTS[name]
