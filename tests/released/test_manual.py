"""What the manual of a release shows still works, unless the changelog has its upgrade step.

test_manual_examples.py has the parts that need clusters.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.released.checkout import THIS, Checkout
from tests.released.manual import cluster_files, command_line, pytest_names, python_names, variables
from tests.released.manual.recorded import MANUALS, Manual

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.parametrize("manual", MANUALS, ids=lambda manual: manual.version)


@pytest.fixture
def product(tmp_path: Path) -> Checkout:
    return Checkout(THIS, tmp_path)


def test_subcommands_options_and_command_lines(manual: Manual, product: Checkout) -> None:
    manual.require_steps(command_line.differences(manual.read("command-line"), product))


def test_cluster_files_and_their_fields(manual: Manual) -> None:
    manual.require_steps(cluster_files.differences(manual.read("cluster-files")))


def test_python_names_and_parameters(manual: Manual) -> None:
    manual.require_steps(python_names.differences(manual.read("python-names")))


def test_the_pytest_plugin(manual: Manual, pytestconfig: pytest.Config) -> None:
    manual.require_steps(pytest_names.differences(manual.read("pytest-names"), pytestconfig))


def test_environment_variables(manual: Manual, product: Checkout) -> None:
    manual.require_steps(variables.differences(manual.read("variables"), product))
