"""The parts of test_manual.py that need clusters: the examples, and the JSON of subcommands."""

from __future__ import annotations

import pytest

from tests.released.checkout import THIS, Checkout
from tests.released.manual import examples, outputs
from tests.released.manual.recorded import ARCHIVE, MANUALS, Manual

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.parametrize("manual", MANUALS, ids=lambda manual: manual.version),
]


@pytest.fixture
def product(tmp_path_factory: pytest.TempPathFactory) -> Checkout:
    return Checkout(THIS, tmp_path_factory.mktemp("pw"))


def test_the_examples_pass(manual: Manual, product: Checkout) -> None:
    archive = manual.directory / ARCHIVE
    manual.require_steps(examples.differences(manual.read("examples"), product, archive))


def test_exit_codes_and_json_fields(manual: Manual, product: Checkout) -> None:
    manual.require_steps(outputs.differences(manual.read("outputs"), product))
