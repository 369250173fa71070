"""Reading schedules."""

import pytest

from podwire import UsageError
from podwire.testing.schedule import read_timetable


def test_units_and_names_are_parsed():
    entries = read_timetable("""
    - {at: 1m0.000001s, for: 1.5s, impair: [a, "app in (x,y)"], loss: 10%, rate: 500kbit}
    - {impair: "no", delay: 250us, jitter: 0s, port: "80", one_way: true, corrupt: 0.0000001}
    - {at: 2s, cut: ["a,b", "010"], loss: 20}
    - {at: 2s, reset: a, namespace: shop}
    - {crash: deployment/web, one: true}
    - {incident: dns-race, probability: 30%}
    """)
    tiny = {"delay": 0.00025, "jitter": 0, "port": 80, "one_way": True, "corrupt": 1e-7}
    assert [entry._replace(kind=entry.kind.name) for entry in entries] == [
        (60.000001, 1.5, "impair", ("a", "app in (x,y)"), {"loss": 10, "rate": 500_000}),
        (0, None, "impair", ("no",), tiny),
        (2, None, "impair", ("a,b", "010"), {"loss": 20}),
        (2, None, "reset", ("a",), {"namespace": "shop"}),
        (0, None, "crash", ("deployment/web",), {"one": True}),
        (0, None, "incident", ("dns-race",), {"probability": 30}),
    ]
    assert read_timetable("[]") == []


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("- {cut: a, fro: 3s}", "did you mean 'for'"),
        ("- {crahs: a}", "did you mean 'crash'"),
        ("- {cut: a, hang: b}", "got cut and hang"),
        ("- {cut: a, at: 1s, at: 2s}", "line 1"),
        ("- {cut: a}\n---\n- {cut: b}", "one YAML document"),
        ("- {cut: a, for: 0s}", "more than 0s"),
        ("- {cut: a, for: }", "not a duration"),
        ("- {cut: a, at: 9999h}", "at most"),
        ("- {reset: a, for: 1s}", "happens once"),
        ("- {impair: a, rate: 5kb}", "with a unit"),
        ("- {impair: a, loss: 101%}", "between 0 and 100"),
        ("- {cut: a, loss: 0%}", "cut: loss must be more"),
        ("- {cut: a, duration: 5s}", "namespace, loss"),
        ("- {cut: a, at: 010}", "a number without a unit"),
        ("- {crash: true}", "one name"),
        ("- {crash: 'a,b'}", "one name"),
        ("- {crash: node-1}\n- {at: 1s, hang: node-1}", "overlaps"),
    ],
)
def test_invalid_schedules_are_rejected(text, message):
    with pytest.raises(UsageError, match=message):
        read_timetable(text)
