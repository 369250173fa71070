"""CPU rates from samples of CPU time, and the summary that reports them."""

from __future__ import annotations

from podwire.agents.kubelet.core.stats import Program, Rates, summary, usage_of
from tests.support.cluster.kubelet_values import NOW, stamp


def program(cpu_s: float) -> Program:
    return Program("app", started_at=NOW, cpu_s=cpu_s, memory=4096)


def sampled(cpu_s_by_age: dict[float, float]) -> Rates:
    rates = Rates()
    for age_s, cpu_s in cpu_s_by_age.items():
        rates.note([program(cpu_s)], NOW + age_s)
    return rates


def test_the_first_rate_needs_five_seconds_since_the_start() -> None:
    assert Rates().use(program(1), NOW + 4.9) is None
    assert Rates().use(program(1), NOW + 5) == (0.2, 5)


def test_a_rate_is_measured_from_the_latest_sample_that_is_old_enough() -> None:
    rates = sampled({10: 1, 15: 2, 20: 4})
    assert rates.use(program(11), NOW + 24) == (1, 9)
    assert rates.use(program(14), NOW + 25) == (2, 5)


def test_samples_are_at_least_five_seconds_apart() -> None:
    rates = sampled({10: 1, 15: 2, 15.0001: 3, 19: 4})
    assert rates.use(program(12), NOW + 25) == (1, 10)


def test_a_repeated_sample_does_not_discard_the_earlier_ones() -> None:
    rates = sampled({10: 5, 15: 6})
    rates.note([program(6)], NOW + 15)
    assert rates.use(program(11), NOW + 16) == (1, 6)


def test_samples_from_the_future_or_of_an_exited_program_are_forgotten() -> None:
    set_back = sampled({10: 1, 100: 2, 20: 3})
    assert set_back.use(program(11), NOW + 22) == (0.5, 22)
    exited = sampled({10: 1})
    exited.note([], NOW + 11)
    assert exited.use(program(10), NOW + 20) == (0.5, 20)


def test_a_rate_is_never_negative() -> None:
    assert sampled({10: 5}).use(program(1), NOW + 20) == (0, 10)


def test_the_summary_has_nanocores_and_bytes() -> None:
    usage = {
        "cpu": {
            "time": stamp(10),
            "usageNanoCores": 200_000_000,
            "usageCoreNanoSeconds": 2_000_000_000,
            "windowSeconds": 10,
        },
        "memory": {
            "time": stamp(10),
            "usageBytes": 4096,
            "workingSetBytes": 4096,
            "rssBytes": 4096,
        },
    }
    assert usage_of(Rates(), program(2), NOW + 10) == usage
    containers = {"old": program(2), "new": program(0)._replace(started_at=NOW + 9)}
    assert summary("node-0", Rates(), program(2), [({"name": "web"}, containers)], NOW + 10) == {
        "node": {"nodeName": "node-0", **usage},
        "pods": [{"podRef": {"name": "web"}, "containers": [{"name": "old", **usage}]}],
    }


def test_a_node_that_has_just_started_reports_only_its_name() -> None:
    expected = {"node": {"nodeName": "node-0"}, "pods": []}
    assert summary("node-0", Rates(), program(0), [], NOW + 1) == expected
