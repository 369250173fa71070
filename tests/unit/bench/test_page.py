"""How ``make bench-page`` rewrites the benchmarks page."""

from __future__ import annotations

import shutil
from typing import TYPE_CHECKING

import pytest

from tests.bench.results import run
from tests.bench.results.page import BLOCK, NEW_BLOCKS, SUMMARY, with_table
from tests.bench.rows import Row, table_without
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

PAGE = """\
<!-- bench source -->
<!-- end -->
Before.
<!-- bench start -->
| old start |
<!-- end: an old host -->
Between.
<!-- bench etcd -->
| old etcd |
<!-- end: an old host -->
<!-- new tables -->
After.
"""


def test_a_table_that_was_not_measured_keeps_its_figures_and_its_source() -> None:
    page = with_table(PAGE, "start", r"| new \1 |", "a new host")
    expected = PAGE.replace("| old start |\n<!-- end: an old", "| new \\1 |\n<!-- end: a new")
    assert page.partition("Before.")[2] == expected.partition("Before.")[2]
    assert "- `start`: a new host.\n- `etcd`: an old host.\n" in page


def test_a_complete_run_has_one_source() -> None:
    page = PAGE
    for name in ("start", "etcd"):
        page = with_table(page, name, "| new |", "a new host")
    assert "Unless stated, the tables were measured on a new host." in page
    assert "old" not in page


def test_a_new_section_gets_one_block() -> None:
    page = with_table(PAGE, "costs.new", "| first |", "a host")
    page = with_table(page, "costs.new", "| second |", "a host")
    assert f"| second |\n<!-- end: a host -->\n\n{NEW_BLOCKS}After.\n" in page
    assert "first" not in page


def test_a_page_without_a_place_for_the_table_is_rejected() -> None:
    with pytest.raises(ValueError, match=r"bench costs\.new"):
        with_table(PAGE.replace(NEW_BLOCKS, ""), "costs.new", "| first |", "a host")


def test_a_table_keeps_real_peers_and_omits_the_release() -> None:
    alone = Row("Start", 2, "s", {"release": 4})
    compared = Row("Put", 2, "s", {"release": 4, "etcd": 1})
    assert list(table_without("release", [alone])) == [
        "| Benchmark | Result |\n|---|---|",
        "| Start | 2 s |",
    ]
    assert list(table_without("release", [alone, compared]))[1:] == [
        "| Start | 2 s |  |",
        "| Put | 2 s | 2 × etcd (1 s) |",
    ]


def test_the_real_page_has_well_formed_markers() -> None:
    page = (ROOT / "docs/benchmarks.md").read_text()
    names = [found["name"] for found in BLOCK.finditer(page)]
    assert len(set(names)) == page.count("<!-- bench ") == page.count("<!-- end")
    assert SUMMARY in names
    assert page.count(NEW_BLOCKS) == 1


def changed_files(root: Path, section: str, table: str) -> dict[str, str]:
    """Write a table into copies of the real pages; return the changed ones, each as one line."""
    names = ("README.md", run.PAGE, run.REGRESSIONS)
    for name in names:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, root / name)
    run.write(root, section, table, "a new host")
    return {
        name: " ".join(text.split())
        for name in names
        if (text := (root / name).read_text()) != (ROOT / name).read_text()
    }


def test_the_readme_gets_new_figures_and_the_source_of_each(tmp_path: Path) -> None:
    table = "| Nodes | Start | Memory of a node |\n|---|---|---|\n| 1,000 | 12 s | 34 MB |"
    changed = changed_files(tmp_path, "large", table)
    assert set(changed) == {"README.md", run.PAGE}
    for words in ("1,000 nodes in 12 s.", "and 34 MB of memory.", "; 1,000 nodes on a new host."):
        assert words in changed["README.md"]


def test_a_regression_measurement_stays_out_of_the_manual(tmp_path: Path) -> None:
    assert set(changed_files(tmp_path, "costs.weave", "| new |")) == {run.REGRESSIONS}
