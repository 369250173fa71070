"""Topology events: they reproduce the publisher's value, also for a reader that falls behind."""

from __future__ import annotations

import functools
import json
from collections import Counter
from dataclasses import replace
from typing import TYPE_CHECKING

from hypothesis import given
from hypothesis import strategies as st

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.default_topology import default_topology
from podwire.cluster.supervisor.live_topology import with_state
from podwire.emulator.net import events
from podwire.emulator.net.faults import (
    CRASH,
    DNS,
    KUBE_PROXY,
    POWEROFF,
    SLOW,
    Fault,
    Impairment,
    LinkFault,
    ProcessFault,
    Target,
    machines,
)
from podwire.emulator.net.topology import ActiveFault, Topology

if TYPE_CHECKING:
    import pytest

PLANNED = default_topology(load_spec("{nodes: 3, clients: 1, zones: {count: 2, delay: 1ms}}"))
WEB = LinkFault((Target("deployment", "web", "default", "deploy/web"),))
FAULTS: tuple[Fault, ...] = (
    WEB,
    LinkFault(machines("node-0"), machines("client-0"), Impairment(delay_s=0.1), one_way=True),
    ProcessFault(POWEROFF, "node-1"),
    ProcessFault(SLOW, program=DNS, delay_s=1),
)


@st.composite
def topologies(draw: st.DrawFn) -> Topology:
    present = [
        replace(each, zone=draw(st.sampled_from(["", "zone-0"])))
        for each in PLANNED.machines
        if draw(st.booleans())
    ]
    pods = ((f"default/web-{draw(st.integers(0, 1))}", "10.2.0.2"),)
    faults = [
        ActiveFault(fault, pods if fault == WEB else ())
        for fault in draw(st.lists(st.sampled_from(FAULTS), max_size=4))
    ]
    owners = draw(st.dictionaries(st.integers(1, 2), st.sampled_from(["node-0", "node-1"])))
    planned = replace(PLANNED, machines=tuple(present), floating=tuple(sorted(owners.items())))
    return with_state(planned, {"node-0": draw(st.sampled_from(["running", "starting"]))}, faults)


@given(st.lists(topologies(), max_size=3))
def test_a_reader_of_the_json_events_has_the_published_value(values: list[Topology]) -> None:
    history, copy, version = events.History(PLANNED), Topology(), None
    for value in values:
        history.publish(value)
        sent = json.dumps([*map(events.to_json, history.since(version))])
        copy = functools.reduce(events.apply, map(events.from_json, json.loads(sent)), copy)
        version = history.version
        assert copy == history.topology
        assert (copy.by_name, copy.floating) == (value.by_name, value.floating)
        assert Counter(copy.faults) == Counter(value.faults)
        assert [*events.changes(copy, value)] == []


def test_a_fault_that_follows_its_pods_is_retargeted() -> None:
    old, new = (ActiveFault(WEB, ((f"default/web-{n}", f"10.2.0.{n}"),)) for n in (2, 3))
    found = events.changes(with_state(PLANNED, {}, [old]), with_state(PLANNED, {}, [new]))
    assert [*found] == [events.FaultRetargeted(new)]


def test_only_a_fault_of_the_whole_machine_changes_its_state() -> None:
    faults = [
        ProcessFault(POWEROFF, "client-0"),
        ProcessFault(CRASH, "node-0", KUBE_PROXY),
        ProcessFault(SLOW, "node-1", delay_s=1),
    ]
    now = with_state(PLANNED, {"client-0": "starting"}, map(ActiveFault, faults))
    assert [*events.changes(PLANNED, now)][3:] == [events.StateChanged("client-0", "powered-off")]


def test_a_reader_beyond_the_history_gets_a_snapshot(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(events, "MAX_HISTORY", 10)
    history = events.History(PLANNED)
    for number in range(events.MAX_HISTORY + 1):
        history.publish(replace(PLANNED, floating=((1, f"node-{number % 2}"),)))
    assert history.since(0) == history.since(10**6) == [events.Snapshot(history.topology)]
    assert len(history.since(1)) == events.MAX_HISTORY
    assert history.since(history.version - 1) == [events.AddressMoved(1, "node-0")]
    assert history.since(history.version) == []
