"""Reading and writing schedules."""

import pytest

from podwire import UsageError
from podwire.emulator.testing.schedule import read_timetable, write_timetable


def test_units_are_read_and_entries_read_back_equal():
    entries = read_timetable("""
    - {at: 1m0.000001s, for: 1.5s, impair: [a, "app in (x,y)"], loss: 10%, rate: 500kbit}
    - {impair: "no", delay: 250us, jitter: 0s, port: "80", one_way: true, corrupt: 0.0000001}
    - {at: 2s, cut: ["a,b", "010"], loss: 20}
    - {at: 2s, reset: a, namespace: shop}
    - {crash: deployment/web, one: true}
    - {incident: dns-race, probability: 30%}
    """)
    assert entries[0].options == {"loss": 10, "rate": 500_000}
    text = write_timetable(entries)
    assert len(text.splitlines()) == len(entries)
    assert read_timetable(text) == entries
    assert read_timetable(write_timetable([])) == []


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
