"""No example or listing has a fault that misses."""

from __future__ import annotations

import ast
import re
import textwrap
from typing import TYPE_CHECKING, Final

import pytest

from tests.support.documented_commands import FENCE
from tests.support.guide_sections import readme_project
from tests.support.inner_pytest import run_plain_pytest
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

LINK_FAULT: Final = re.compile(r"cluster\.(cut|impair)\(")
# What listings take for granted.
HEADER: Final = "import pytest\nfrom podwire import Cluster\n"
AS_TEST: Final = """
@pytest.mark.podwire(nodes=2, time="virtual")
async def test_listing(podwire_cluster):
    cluster = podwire_cluster
"""
# It proves that a miss would be visible.
MISSING: Final = """
async with cluster.cut("node-0", "node-1"):
    await cluster.exec("node-0", "ping", "-c", "1", "node-0")
"""


def as_test(listing: str) -> str:
    return listing if "def test_" in listing else AS_TEST + textwrap.indent(listing, "    ")


def modules_in(root: Path) -> Iterator[str]:
    """Yield the examples and listings that have a link fault, as test modules."""
    for file in sorted(root.glob("examples/**/*.py")):
        if LINK_FAULT.search(source := file.read_text()):
            # Compose's cluster has other names for its nodes.
            yield source.replace('"kube-', '"node-')
    for page in (root / "README.md", *sorted(root.glob("docs/**/*.md"))):
        for block in FENCE.finditer(page.read_text()):
            is_complete = not re.search(r"^ *\.\.\.$", block["body"], re.MULTILINE)
            if block["language"] == "python" and is_complete and LINK_FAULT.search(block["body"]):
                yield HEADER + as_test(block["body"]).replace('"examples/', f'"{ROOT}/examples/')


def without_other_tests(source: str) -> str:
    module = ast.parse(source)
    module.body = [
        each
        for each in module.body
        if not getattr(each, "name", "").startswith("test_") or LINK_FAULT.search(ast.unparse(each))
    ]
    return ast.unparse(module)


def test_only_a_planted_fault_misses(tmp_path: Path) -> None:
    modules = [*dict.fromkeys(map(without_other_tests, modules_in(ROOT)))]
    assert len(modules) >= 10
    files = {f"test_example_{number}.py": source for number, source in enumerate(modules)}
    files["test_planted.py"] = HEADER + as_test(MISSING)
    _, output = run_plain_pytest(tmp_path, readme_project() | files, *files, "--tb=short", "-rf")
    # The listing about reports fails on purpose.
    failed = re.findall(r"^FAILED (\S+)", output, re.MULTILINE)
    others = {each.partition("::")[2] for each in failed if not each.startswith("test_planted.py")}
    assert others == {"test_the_page_loads"}, output
    assert "test_planted.py::test_listing" in failed
    assert len(re.findall(r"^E .*MissedFaultError", output, re.MULTILINE)) == 1, output
    assert " error" not in output.splitlines()[-1], output
