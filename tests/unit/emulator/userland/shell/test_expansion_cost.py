"""A word is looked up among the files only if it is a pattern."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.userland.shell.files import MemoryFiles
from tests.support.programs.shells import run

if TYPE_CHECKING:
    import pytest


async def test_only_a_closed_bracket_lists_the_directory(monkeypatch: pytest.MonkeyPatch) -> None:
    listed: list[str] = []
    monkeypatch.setattr(MemoryFiles, "listdir", lambda _, path: listed.append(path) or ["a"])
    assert (await run("""[ 1 -lt 2 ] && x=[ && echo $x a[ [a']'"""))[:2] == (0, "[ a[ [a]\n")
    assert not listed
    assert (await run("""x=[; echo [a] ["a"] ${x}a]"""))[:2] == (0, "a a a\n")
    assert len(listed) == 3
