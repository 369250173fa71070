"""Which test files ``make affected`` selects."""

from __future__ import annotations

from pathlib import Path

import pytest

from tools.suite.affected import affected_tests

PROJECT = {
    "pyproject.toml": "addopts = --ignore=tests/compose",
    "tests/unit/agents/flannel/test_mirror.py": "",
    "tests/unit/completeness/test_tables.py": "",
    "tests/sim/test_importer.py": "from podwire.agents import (\n    bird,\n    flannel,\n)",
    "tests/e2e/test_flannel_leases.py": "",
    "tests/compose/test_flannel.py": "",
    "tests/support/low.py": "",
    "tests/support/high.py": "from tests.support.low import wait",
    "tests/e2e/test_readme.py": "from tests.support import high\nread('README.md')",
}


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name, text in PROJECT.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)


@pytest.mark.parametrize(
    ("changed", "selected"),
    [
        ("agents/flannel/core/leaser.py", {"flannel_leases", "importer", "mirror"}),
        ("agents/weave/router.py", set()),
        ("tests/support/low.py", {"readme"}),
        ("tests/sim/test_importer.py", {"importer"}),
        ("tests/sim/test_deleted.py", set()),
        ("tests/sim/data/pods.yaml", {"importer"}),
        ("tests/e2e/conftest.py", {"flannel_leases", "readme"}),
        ("README.md", {"readme"}),
    ],
)
def test_a_changed_file_selects_its_tests_of_all_tiers_and_the_completeness_checks(
    changed: str, selected: set[str]
) -> None:
    names = {test.stem.removeprefix("test_") for test in affected_tests([Path(changed)])}
    assert names == {*selected, "tables"}


def test_no_change_selects_no_test() -> None:
    assert affected_tests([]) == []
