"""Names that are created before the command line imports anything."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.cpython import interned_strings
from podwire.emulator.base.cpython.code_layout import Profile
from podwire.emulator.base.cpython.interned_strings import intern_cached_strings, strings_file
from podwire.emulator.base.cpython.profile_file import ProfileFile

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def made(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    names: list[str] = []
    monkeypatch.setattr(interned_strings, "_strings", names)
    return names


@pytest.mark.parametrize("separator", ["=", " "])
def test_the_next_command_line_creates_the_names_of_its_network(
    tmp_path: Path, made: list[str], separator: str
) -> None:
    names = ("known_early_first", "known_early_second")
    profile = Profile({"module": frozenset({"function"})}, names, is_current=True)
    ProfileFile("calico", tmp_path / "podwire").write(profile)
    option = f"--network{separator}calico".split()
    intern_cached_strings(["up", "--nodes", "3", "../x", *option, "flannel"])
    assert tuple(made) == names
    code = compile("a.known_early_second", "test", "eval")
    assert code.co_names[1] is made[1]


@pytest.mark.parametrize("content", [None, b"\xff\xfe", b"x" * (interned_strings.MAX_BYTES + 1)])
def test_without_a_valid_file_no_strings_are_interned(
    tmp_path: Path, made: list[str], content: bytes | None
) -> None:
    if content is not None:
        (tmp_path / "podwire").mkdir()
        (tmp_path / "podwire" / strings_file("flannel")).write_bytes(content)
    intern_cached_strings(["up", "flannel"])
    assert made == []
