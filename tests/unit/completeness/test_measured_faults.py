"""Every fault and option has a row in the table that measures faults from outside."""

from __future__ import annotations

import re

import pytest

from podwire.emulator.base.fault_kinds import KINDS
from podwire.emulator.net.faults import Impairment
from podwire.emulator.userland.shell.commands.link import tc
from tests.generated.faults.table import ROWS


def measured_options(kind: str) -> set[str]:
    rows = [row for row in ROWS if row.kind == kind]
    assert rows, f"add a row for {kind} to tests/generated/faults"
    return {option for row in rows for option in row.options}


def qdisc_parameters() -> dict[str, set[str]]:
    """Return the parameters of each qdisc in the usage of ``tc``."""
    grammar = tc.USAGE.partition("QDISC := ")[2]
    qdiscs = [re.findall(r"[a-z]+|JITTER", each) for each in re.split(r"\n +(?=[a-z])", grammar)]
    return {kind: {*map(str.lower, parameters)} for kind, *parameters in qdiscs}


@pytest.mark.parametrize("kind", KINDS)
def test_every_option_of_a_fault_is_measured(kind: str) -> None:
    assert measured_options(kind) == {*KINDS[kind].options}


def test_every_setting_of_an_impairment_is_measured() -> None:
    settings = {name.removesuffix("_s") for name in Impairment._fields} - {"reason", "origin"}
    assert settings <= measured_options("impair")


@pytest.mark.parametrize(("kind", "parameters"), qdisc_parameters().items())
def test_every_parameter_of_a_qdisc_is_measured(kind: str, parameters: set[str]) -> None:
    assert measured_options(kind) == parameters


def test_rows_have_unique_names_and_known_kinds() -> None:
    assert len({row.name for row in ROWS}) == len(ROWS)
    assert {row.kind for row in ROWS} <= {*KINDS, *qdisc_parameters()}
