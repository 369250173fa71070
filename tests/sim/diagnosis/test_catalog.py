"""Each of the 79 common faults is claimed by a test in this directory.

A test claims a fault by its number, either in its name (``test_rows_28_to_31_35_…``)
or in a string that identifies a case (``"row-07"``).  Comments do not count.
"""

from __future__ import annotations

import ast
import re
from pathlib import Path

FAULTS = range(1, 80)


def claimed(source: str) -> set[int]:
    rows: set[int] = set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Constant) and re.fullmatch(r"row-\d+", str(node.value)):
            rows.add(int(str(node.value).removeprefix("row-")))
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            numbers = re.match(r"test\w*?_rows?((?:_\d+|_to)+)", node.name)
            for first, last in re.findall(r"(\d+)(?:_to_(\d+))?", numbers[1] if numbers else ""):
                rows.update(range(int(first), int(last or first) + 1))
    return rows


def test_names_and_cases_are_claims_but_comments_are_not() -> None:
    source = "def test_dns_rows_2_to_4_7_names(): 'row-09'  # row-11\ndef rows_12(): ..."
    assert claimed(source) == {2, 3, 4, 7, 9}


def test_every_fault_is_claimed() -> None:
    files = Path(__file__).parent.glob("test_*.py")
    rows = {row for file in files if file != Path(__file__) for row in claimed(file.read_text())}
    assert sorted(rows) == [*FAULTS]
