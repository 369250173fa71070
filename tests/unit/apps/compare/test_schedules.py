"""``podwire compare --schedule``: its ground truth, its errors, and its outputs."""

from __future__ import annotations

import json
import math
import random
import shlex
from xml.etree import ElementTree

import pytest

from podwire import Cluster, UsageError
from podwire.apps.compare.topology.core.periods import always_connected, periods_of
from podwire.apps.compare.topology.core.results import Condition, Result, Sample
from podwire.apps.compare.topology.csv_file import COLUMNS, FORMAT, from_csv, to_csv
from podwire.apps.compare.topology.reproduction import advice_lines, commands
from podwire.apps.compare.topology.runs import Job
from podwire.apps.compare.topology.schedule import read_schedule
from podwire.apps.compare.topology.timeline_chart import mean_steps, timeline_charts
from podwire.cli.main import main
from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.graphs.shapes import build

RING = build("ring", 4, random.Random(0))
PLAIN = Condition("ring", 4, 0, 0.0, "virtual time", 90.0, 60.0, "flannel")
TIMELINE = (Sample(0, 100, 0), Sample(5.2, 50, 12.5))
RESULT = Result(PLAIN._replace(schedule="<cut>"), 1, 4, {"recovery_s": math.inf}, TIMELINE)


def test_the_periods_follow_the_faults() -> None:
    text = """
    - {at: 1s, for: 2s, cut: [node-1, node-0], one_way: true}
    - {at: 2s, for: 2s, hang: node-2}
    - {at: 4s, impair: node-3, loss: 5%, delay: 20ms}
    - {at: 4s, crash: node-0/gossip}
    - {at: 4s, cut: [node-0, etcd]}
    """
    schedule = read_schedule(text, 9)
    periods = periods_of(RING, Impairment(), schedule.effects(RING), 9)
    assert [each.end_s for each in periods] == [1, 2, 3, 4, 9]
    assert [len(each.graph.links) for each in periods] == [4, 3, 1, 2, 4]
    assert [each.start_s for each in periods if each.stopped == {2}] == [2, 3]
    assert [(each.is_lossy, each.hop_s) for each in periods[-2:]] == [(False, 0), (True, 0.02)]
    assert always_connected(periods, set()).links == {(0, 3)}
    assert not always_connected(periods, schedule.daemon_nodes(RING)).links


@pytest.mark.parametrize(
    ("schedule", "message"),
    [
        ("{cut: [node-0, node-9]}", "--schedule on ring: unknown node 'node-9'"),
        ("{at: 50s, for: 10s, crash: node-0}", "needs a --duration of more than 60s"),
        ("{cut: [node-0, node-2]}", "there is no link between node-0 and node-2"),
        ("{drain: node-0}", "drain needs a workload"),
        ("{cutt: node-0}", "did you mean 'cut'?"),
        ("missing.yaml", "missing.yaml: No such file"),
    ],
)
def test_a_bad_schedule_is_rejected_before_any_run(
    schedule: str, message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["compare", "--topology=ring", "--networks=flannel", "--schedule", schedule]) == 2
    assert message in capsys.readouterr().err


def test_a_field_of_a_topology_names_its_option(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["compare", "--topology=ring,latency=20ms"]) == 2
    assert "use --latency 20ms" in capsys.readouterr().err
    with pytest.raises(UsageError, match="use a mapping"):
        Cluster(topology="ring,latency=20ms", time="virtual")


def test_long_schedules_have_different_names() -> None:
    texts = ("- {cut: node-0}\n" * count for count in (10, 11))
    one, other = (read_schedule(text, 9).name for text in texts)
    assert one != other
    assert len(one) == 80


def test_a_timeline_is_saved_and_only_a_schedule_adds_columns() -> None:
    plain = Result(PLAIN, 1, 4, {"recovery_s": 1})
    assert from_csv(to_csv([plain, RESULT])) == [plain, RESULT]
    assert to_csv([plain]).splitlines()[0].split(",") == [*COLUMNS, "method"]
    assert FORMAT.from_journal(json.loads(json.dumps(FORMAT.to_journal(RESULT)))) == RESULT


def test_the_chart_has_the_mean_of_the_seeds_and_omits_no_condition() -> None:
    other = (Sample(0, 100, 0), Sample(6, 0, 0))
    assert mean_steps([TIMELINE, other], "delivering_percent") == [(0, 100), (5.2, 75), (6, 25)]
    results = [RESULT._replace(condition=RESULT.condition._replace(nodes=n)) for n in range(3, 11)]
    charts = {name: ElementTree.fromstring(text) for name, text in timeline_charts(results).items()}
    lines = {name: len(chart.findall(".//*[@fill='none']")) for name, chart in charts.items()}
    assert lines == {"delivery-over-time.svg": 14, "delivery-over-time-2.svg": 2}


def test_only_a_bad_result_gets_a_command() -> None:
    condition = PLAIN._replace(topology="random:0.7", loss_percent=5, latency_ms=2.5)
    jobs = [Job(condition, seed, RING) for seed in (1, 2)]
    good = Result(condition, 1, 4, {"recovery_s": 1, "delivered_percent": 80})
    assert advice_lines(jobs, [good]) == []
    assert advice_lines(jobs, [good, Result(condition, 2, 4, RESULT.values)])[-1] == (
        "  podwire up --name compared -d --network=flannel --nodes=4 "
        "--topology=random:0.7,seed=2,loss=5,latency=2.5ms"
    )


def test_the_commands_are_quoted_and_have_the_fields_and_lasting_faults() -> None:
    condition = PLAIN._replace(network="gossip", fields=(("profile", "fast"),))
    text = "[{for: 1s, crash: node-1}, {impair: node-0, delay: 20ms, one_way: true}]"
    up, fault = commands(Job(condition, 1, RING, read_schedule(text, 9), "it's $(a).gml"))
    assert json.loads(shlex.split(up)[2])["network"]["profile"] == "fast"
    assert shlex.split(up)[-2:] == ["--topology-file=it's $(a).gml", "-"]
    assert fault == "podwire impair --name compared node-0 --delay=0.02s --one-way"
