"""Layers are unpacked as overlayfs needs them, and change nothing outside."""

from __future__ import annotations

import io
import itertools
import os
import stat
import sys
import tarfile
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.host.oci.core.layers import LayerTree
from podwire.emulator.host.oci.unpacking import OPAQUE_ATTRIBUTE, unpack
from tests.support.programs.image_archives import digest, entry, pack

if TYPE_CHECKING:
    from pathlib import Path

    Entry = tuple[tarfile.TarInfo, bytes]


def folder(name: str, mode: int = 0o755) -> Entry:
    return entry(name, kind=tarfile.DIRTYPE, mode=mode)


def link(name: str, target: object) -> Entry:
    return entry(name, kind=tarfile.SYMTYPE, link=str(target))


def layer(path: Path, *entries: Entry, lower: tuple[Path, ...] = ()) -> Path:
    path.mkdir()
    data = pack(entries)
    unpack(io.BytesIO(data), path, digest(data), lower=lower)
    return path


def describe(top: Path) -> dict[str, str]:
    def kind(path: Path) -> str:
        if path.is_dir():
            return "opaque" if OPAQUE_ATTRIBUTE in os.listxattr(path) else "directory"
        return "whiteout" if path.is_char_device() else "file"

    return {str(each.relative_to(top)): kind(each) for each in top.rglob("*")}


@pytest.mark.parametrize(
    ("names", "wanted"),
    [
        (("a", ".wh.a"), {"a": "file"}),
        (("a/", "a/b", ".wh.a"), {"a": "opaque", "a/b": "file"}),
        (("a/b", ".wh.a"), {"a": "opaque", "a/b": "file"}),
        (("a/.wh.b", ".wh.a"), {"a": "whiteout"}),
        (("a/.wh..wh..opq", "a/.wh.c", "a/b"), {"a": "opaque", "a/b": "file"}),
        (("a/.wh..wh..opq", ".wh.a"), {"a": "whiteout"}),
        (("a/.wh..wh..opq", "a"), {"a": "file"}),
        (("a/.wh.b",), {"a": "directory", "a/b": "whiteout"}),
    ],
)
def test_whiteouts_hide_only_lower_layers_in_any_order(
    names: tuple[str, ...], wanted: dict[str, str], tmp_path: Path
) -> None:
    for number, order in enumerate(itertools.permutations(names)):
        entries = (folder(each) if each.endswith("/") else entry(each) for each in order)
        assert describe(layer(tmp_path / str(number), *entries)) == wanted, order


def test_an_opaque_root_hides_all_lower_files(tmp_path: Path) -> None:
    lower = layer(tmp_path / "lower", entry("a/old"), entry("b"), entry("c"))
    entries = (entry("a/new"), entry(".wh..wh..opq"), entry("c"))
    found = describe(layer(tmp_path / "upper", *entries, lower=(lower,)))
    assert found == {"a": "opaque", "a/new": "file", "b": "whiteout", "c": "file"}


def test_an_unlisted_parent_has_the_mode_of_the_lower_layer(tmp_path: Path) -> None:
    first = layer(tmp_path / "1", folder("tmp", 0o1777), folder("a/b", 0o700), link("l", "tmp"))
    second = layer(tmp_path / "2", entry("a/.wh..wh..opq"), lower=(first,))
    umask = os.umask(0o077)
    try:
        names = ("tmp/x", "a/b/x", "l/x", "new/.wh.x")
        top = layer(tmp_path / "3", *map(entry, names), lower=(first, second))
    finally:
        os.umask(umask)
    modes = [stat.S_IMODE((top / each).stat().st_mode) for each in ("tmp", "a/b", "l", "new")]
    assert modes == [0o1777, 0o755, 0o755, 0o755]


def test_replaced_entries_lead_nowhere_outside(tmp_path: Path) -> None:
    mine = tmp_path / "mine"
    (mine / "sub").mkdir(parents=True, mode=0o700)
    (mine / "file").write_text("mine")
    before = (mine / "sub").stat()
    layer(tmp_path / "1", folder("a/sub", 0o777), link("a", mine))
    layer(tmp_path / "2", link("a", mine), entry("a", kind=tarfile.CHRTYPE), entry("a/file", b"x"))
    layer(tmp_path / "3", link("a", mine), entry("a/.wh.file"), entry("a/sub/.wh..wh..opq"))
    assert (mine / "sub").stat() == before
    assert (mine / "file").read_text() == "mine"


def test_the_work_is_linear_in_the_number_of_links() -> None:
    def calls(count: int) -> int:
        members = [link(f"a/{number}", "x")[0] for number in range(count)]
        tree, events, before = LayerTree(), itertools.count(), sys.getprofile()
        sys.setprofile(lambda *_: next(events))
        try:
            for member in members:
                tree.place(member)
        finally:
            sys.setprofile(before)
        return next(events)

    assert calls(1000) < 11 * calls(100)
