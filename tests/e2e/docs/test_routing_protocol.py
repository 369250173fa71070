"""Runs the code and the commands of docs/routing-protocol.md."""

from __future__ import annotations

import asyncio
import json
import shlex
import subprocess

import pytest

import podwire
from podwire.cli.main import main
from tests.support.documented_commands import FENCE, matches, parse
from tests.support.paths import ROOT

pytestmark = pytest.mark.e2e

TEXT = (ROOT / "docs/routing-protocol.md").read_text()
PAGE = parse(TEXT)
_, TRACE, CURE, COMPARE = PAGE.steps
COMPARE_ARGUMENTS = shlex.split(COMPARE.commands[0])[1:]


@pytest.fixture(autouse=True)
def files_of_the_reader(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (schedule,) = (each["body"] for each in FENCE.finditer(TEXT) if each["language"] == "yaml")
    (tmp_path / "faults.yaml").write_text(schedule)
    (tmp_path / "dv.py").write_text(PAGE.python[0])
    subprocess.run(CURE.commands[0], shell=True, check=True)


def test_the_protocol_is_the_example_and_has_the_shown_trace():
    async def trace():
        options = {"network": "./dv.py", "topology": "ring", "nodes": 6, "dns": False}
        async with podwire.Cluster(time="virtual", **options) as cluster:
            await asyncio.sleep(2)
            return str(await cluster.trace(*TRACE.commands[0].split()[2:]))

    assert PAGE.python == ((ROOT / "examples/routing/distance_vector.py").read_text(),)
    assert matches(TRACE.output, podwire.run(trace, time="virtual", seed=1))


def test_split_horizon_cures_counting_to_infinity(capsys):
    smaller = "--networks=dv.py,split.py", "--nodes=3", "--duration=21s"
    assert main([*COMPARE_ARGUMENTS, *smaller, "-o", "json"]) == 0
    plain, cured = json.loads(capsys.readouterr().out)["runs"]
    assert plain["timeline"][-1]["looping_percent"] == pytest.approx(100 / 3, abs=0.1)
    assert not any(each["looping_percent"] for each in cured["timeline"])


@pytest.mark.thorough(
    repeats="tests/e2e/docs/test_routing_protocol.py::test_split_horizon_cures_counting_to_infinity"
)
def test_the_comparison_has_the_shown_table_and_chart(tmp_path, capsys):
    assert main(COMPARE_ARGUMENTS) == 0
    output = capsys.readouterr().out
    assert matches(COMPARE.output, output), output
    shown = (ROOT / "docs/img/counting-to-infinity.svg").read_text()
    assert (tmp_path / "charts/delivery-over-time.svg").read_text() == shown
