"""The emulated nginx gives the answers and error lines that a real one gave."""

from __future__ import annotations

import contextlib

import pytest

from tests.support.programs.nginx_answers import RECORDED, OwnServer, answered


@pytest.mark.slow
def test_answers_are_those_of_the_real_server() -> None:
    transcript = RECORDED.read_text()
    with contextlib.closing(OwnServer()) as server:
        assert answered(transcript, server) == transcript
