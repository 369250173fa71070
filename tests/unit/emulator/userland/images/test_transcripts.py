"""Each image's contents, responses and logs, byte for byte."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.programs.transcripts import answer_all

TRANSCRIPTS = sorted(Path(__file__).with_name("transcripts").glob("*.txt"))


@pytest.mark.slow
@pytest.mark.parametrize("path", TRANSCRIPTS, ids=lambda path: path.stem)
def test_images_behave_as_in_the_transcript(path: Path) -> None:
    transcript = path.read_text()
    assert answer_all(transcript) == transcript
