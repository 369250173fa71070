"""A file system in memory knows its directories and its size without visiting its files."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.userland.shell.files import MemoryFiles
from podwire.emulator.userland.shell.large_files import LargeFile
from podwire.emulator.userland.shell.path_tables import FileTable

if TYPE_CHECKING:
    from pathlib import Path

PATHS = ["/a", "/ab", "/a/b", "/a/b/c", "/a/b/d", "/e/f"]


@given(st.lists(st.tuples(st.sampled_from(PATHS), st.none() | st.binary(max_size=4))))
def test_a_table_agrees_with_its_entries(changes: list[tuple[str, bytes | None]]) -> None:
    table = FileTable()
    for path, data in changes:
        if data is not None:
            table[path] = (data, 0.0)
        elif path in table:
            del table[path]
        assert table.in_memory == sum(len(content) for content, _ in table.values())
        for name in ("", "/e", *PATHS):
            is_directory = any(each.startswith(f"{name}/") for each in table)
            assert table.has_below(name or "/") == is_directory


def test_a_file_that_grows_in_place_and_moves_to_disk_is_counted_once(tmp_path: Path) -> None:
    content = bytearray(b"ab")
    table = FileTable({"/log": (content, 0.0)})
    content += b"c"
    table["/log"] = (content, 1.0)
    assert (table.in_memory, table.on_disk) == (3, 0)
    table["/log"] = (LargeFile(tmp_path, b"abcd"), 2.0)
    assert (table.in_memory, table.on_disk) == (0, 4)
    table.clear()
    assert (table.in_memory, table.on_disk, table.has_below("/")) == (0, 0, False)


def calls_beside(others: int) -> int:
    """Count the shell's calls for creating and removing a file, but not those of other code."""
    existing = {f"/data/{number}": (b"x", 0.0) for number in range(others)}
    files, modules = MemoryFiles(lambda: 0.0, files=existing), []
    before = sys.getprofile()
    sys.setprofile(lambda frame, *_: modules.append(frame.f_globals.get("__name__", "")))
    try:
        files.write("/data/new", b"x")
        files.remove("/data/new")
    finally:
        sys.setprofile(before)
    return sum(".shell." in name and name.startswith("podwire.") for name in modules)


def test_a_write_does_not_depend_on_the_number_of_other_files() -> None:
    assert 0 < calls_beside(300) == calls_beside(3)
