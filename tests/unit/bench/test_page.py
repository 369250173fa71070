"""How ``make bench-page`` rewrites the benchmarks page."""

from __future__ import annotations

import pytest

from tests.bench.results.page import BLOCK, NEW_BLOCKS, SUMMARY, with_table
from tests.bench.rows import Row, table_without
from tests.support.paths import ROOT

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
