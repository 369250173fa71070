"""Names that are created before the command line imports anything."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.cpython import interned_strings as early_names
from podwire.emulator.base.cpython.code_layout import Order
from podwire.emulator.base.cpython.interned_strings import early_file, intern_early_names
from podwire.emulator.base.cpython.profile_file import OrderFile

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def made(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    names: list[str] = []
    monkeypatch.setattr(early_names, "_names", names)
    return names


@pytest.mark.parametrize("separator", ["=", " "])
def test_the_next_command_line_creates_the_names_of_its_network(
    tmp_path: Path, made: list[str], separator: str
) -> None:
    names = ("known_early_first", "known_early_second")
    order = Order({"module": frozenset({"function"})}, names, is_current=True)
    OrderFile("calico", tmp_path / "podwire").write(order)
    option = f"--network{separator}calico".split()
    intern_early_names(["up", "--nodes", "3", "../x", *option, "flannel"])
    assert tuple(made) == names
    code = compile("a.known_early_second", "test", "eval")
    assert code.co_names[1] is made[1]


@pytest.mark.parametrize("content", [None, b"\xff\xfe", b"x" * (early_names.MAX_BYTES + 1)])
def test_without_a_good_file_there_are_none(
    tmp_path: Path, made: list[str], content: bytes | None
) -> None:
    if content is not None:
        (tmp_path / "podwire").mkdir()
        (tmp_path / "podwire" / early_file("flannel")).write_bytes(content)
    intern_early_names(["up", "flannel"])
    assert made == []
