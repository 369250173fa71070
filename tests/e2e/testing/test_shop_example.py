"""examples/shop passes its tests, and each of its mistakes fails as its README describes."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from typing import TYPE_CHECKING, Final

import pytest

from tests.support.cluster.joined_programs import skip_without_namespaces
from tests.support.inner_pytest import ASYNCIO, run_plain_pytest
from tests.support.paths import PEERS, ROOT

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e
EXAMPLE: Final = ROOT / "examples/shop"
ROW: Final = re.compile(r"\(mistakes/([\w-]+)\.patch\).*\| `(test_\w+)` \| `(.+)` \|")
# The failing test and a part of its report, by the name of the patch.
MISTAKES: Final = {name: row for name, *row in ROW.findall((EXAMPLE / "README.md").read_text())}
PATH: Final = f"{os.environ['PATH']}:{PEERS}/postgresql/bin"


@pytest.fixture
def shop(tmp_path: Path) -> Path:
    """A copy of the example."""
    skip_without_namespaces()
    if not (shutil.which("pg_isready", path=PATH) and shutil.which("patch")):
        pytest.skip("needs PostgreSQL and patch: run .ci/install-peers")
    return shutil.copytree(EXAMPLE, tmp_path / "shop", ignore=shutil.ignore_patterns(".*"))


def run_tests(shop: Path, *options: str) -> tuple[int, str]:
    return run_plain_pytest(shop, {}, *ASYNCIO, "--tb=short", *options, PATH=PATH)


@pytest.mark.parametrize("file", sorted(each.name for each in EXAMPLE.glob("tests/test_*.py")))
def test_the_correct_shop_passes(shop: Path, file: str) -> None:
    code, out = run_tests(shop, f"tests/{file}")
    assert code == 0, out


@pytest.mark.thorough("no-timeout", "cached-carts")
@pytest.mark.parametrize("name", sorted(each.stem for each in EXAMPLE.glob("mistakes/*.patch")))
def test_a_mistake_fails_a_test_whose_report_shows_it(shop: Path, name: str) -> None:
    test, cause = MISTAKES[name]
    patch = ["patch", "--strip=1", "--fuzz=0", f"--input=mistakes/{name}.patch"]
    subprocess.run(patch, cwd=shop, check=True)
    _, out = run_tests(shop, "-k", test)
    assert re.search(r"\b1 failed, \d+ deselected in ", out), out
    # Tracebacks indent the source code that they quote.
    assert any(cause in line for line in out.splitlines() if not line.startswith("    ")), out
