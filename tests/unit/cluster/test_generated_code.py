"""Code that Python generates from text: the same with the kept results as without them."""

from __future__ import annotations

import dataclasses
import re
import typing
from typing import TYPE_CHECKING

import attr

from podwire.emulator.base.cpython.generated_code import MAX_BYTES, MIN_LEARNT, GeneratedCode

if TYPE_CHECKING:
    from pathlib import Path

PATTERNS = [
    (r"a+(?P<end>b)?", 0),
    (rb"\xff+", re.DOTALL),
    (r"[Ää]\w", re.IGNORECASE),
    (r"(?x) 1 # one", 0),
    *((f"x{{{number}}}", 0) for number in range(MIN_LEARNT)),
    (r"a+(?P<end>b)?", re.ASCII | re.IGNORECASE),
]


def make() -> tuple[object, ...]:
    """Classes and patterns that nobody has made before."""
    re.purge()

    @dataclasses.dataclass(frozen=True, slots=True, order=True)
    class Route:
        prefix: str
        metric: int = 5
        tags: list[str] = dataclasses.field(default_factory=list, compare=False)

    class Hop(typing.NamedTuple):
        host: str
        port: int = 80

    found = [re.compile(pattern, flags) for pattern, flags in PATTERNS]
    route, hop = Route("10.0.0.0/8"), Hop("a")
    return (
        repr(route),
        route < Route("10.0.0.0/9"),
        hash(route) == hash(Route("10.0.0.0/8", 5, ["x"])),
        hop,
        hop._replace(port=1),
        [(each.pattern, each.flags, each.groups, dict(each.groupindex)) for each in found],
        [found[0].findall("abaab"), found[1].findall(b"\xff\n\xff"), found[2].findall("ÄB äx")],
    )


def test_the_results_are_those_of_python_and_are_kept(tmp_path: Path) -> None:
    plain = make()
    first = GeneratedCode(tmp_path)
    with first.in_use():
        assert make() == plain
    assert first.learnt >= MIN_LEARNT
    first.save()
    second = GeneratedCode(tmp_path)
    with second.in_use():
        assert make() == plain
    assert second.learnt == 0
    assert make() == plain
    assert "exec" not in vars(dataclasses)


def test_each_class_has_code_of_its_own(tmp_path: Path) -> None:
    generated = GeneratedCode(tmp_path)
    with generated.in_use():
        one, two = (dataclasses.make_dataclass("Same", ["x"]) for _ in range(2))
    assert one.__init__.__code__ is not two.__init__.__code__
    assert one.__init__.__code__ == two.__init__.__code__


def test_classes_of_attrs_are_kept_with_the_names_of_their_files(tmp_path: Path) -> None:
    learnt = []
    for _ in range(2):
        generated = GeneratedCode(tmp_path)
        with generated.in_use(with_attrs=True):
            made = attr.make_class("Timeout", ["total", "connect"], frozen=True)
        assert made(1, 2) == made(1, 2)
        assert "Timeout" in made.__init__.__code__.co_filename
        learnt.append(generated.learnt)
        generated.learnt = MIN_LEARNT
        generated.save()
    assert learnt[0] > learnt[1] == 0
    assert "compile" not in vars(attr._make)


def test_a_damaged_file_is_none(tmp_path: Path) -> None:
    first = GeneratedCode(tmp_path)
    with first.in_use():
        make()
    first.save()
    assert first.path is not None
    whole = first.path.read_bytes()
    middle = len(whole) // 2
    for damaged in (b"", whole[:-1], whole[:middle] + b"?" + whole[middle + 1 :], whole[4:]):
        first.path.write_bytes(damaged)
        again = GeneratedCode(tmp_path)
        with again.in_use():
            make()
        assert again.learnt == first_learnt(tmp_path)


def first_learnt(tmp_path: Path) -> int:
    """What a process without a file learns."""
    empty = GeneratedCode(tmp_path / "empty")
    with empty.in_use():
        make()
    return empty.learnt


def test_a_file_that_grew_too_large_begins_anew(tmp_path: Path) -> None:
    first = GeneratedCode(tmp_path)
    with first.in_use():
        make()
    first._code["exec no longer used"] = bytes(MAX_BYTES)
    first.save()
    assert first.path is not None
    assert first.path.stat().st_size < MAX_BYTES // 10
    second = GeneratedCode(tmp_path)
    with second.in_use():
        make()
    assert second.learnt == 0
