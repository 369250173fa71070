"""The shell's integer arithmetic, checked against the real one where there is one."""

from __future__ import annotations

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.language.arithmetic import evaluate


def test_names_are_read_and_written() -> None:
    variables = {"i": "3", "text": "word"}
    assert evaluate("i+1", variables) == 4
    assert evaluate("i++ * 2", variables) == 6
    assert evaluate("j = i -= 1", variables) == 3
    assert evaluate("--i", variables) == 2
    assert evaluate("text + nothing", variables) == 0
    assert variables == {"i": "2", "j": "3", "text": "word"}


@pytest.mark.parametrize(("text", "value"), [("-7/2", -3), ("-7%2", -1), ("0x10+010", 24), ("", 0)])
def test_numbers_are_those_of_c(text: str, value: int) -> None:
    assert evaluate(text, {}) == value


@pytest.mark.parametrize("text", ["1/0", "1+", "(1", "1 2", "@", "09", "((" * 60])
def test_invalid_expressions_are_rejected(text: str) -> None:
    with pytest.raises(UsageError):
        evaluate(text, {})
