"""How the journals of objects, machines and faults become one list."""

from typing import Any

import pytest

from podwire.cli.changes import earliest_time
from podwire.diagnosis.core.journal import change_list
from podwire.diagnosis.core.journal.change_list import ChangeList, ClockReading, Name
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.node_changes import NodeChange
from podwire.emulator.kube.changes.records import ObjectChange
from podwire.emulator.kube.changes.recreation import with_recreatable_objects
from podwire.emulator.net.faults import LinkFault, ProcessFault, machines
from podwire.emulator.net.topology import ActiveFault
from tests.support.builders import service
from tests.support.diagnosis.journal import journal


def test_only_a_clock_that_really_differs_is_corrected() -> None:
    reference = ClockReading(now=1000.0, sent_at=0.0, received_at=0.01)
    slow_response = ClockReading(now=1000.0, sent_at=0.0, received_at=2.0)
    ahead = ClockReading(now=1061.0, sent_at=1.0, received_at=1.01)
    assert change_list.clock_offset(slow_response, reference) == 0
    assert change_list.clock_offset(ahead, reference) == pytest.approx(-60)


def test_a_change_in_a_pod_is_found_by_the_pod_and_by_its_node() -> None:
    record = NodeChange(
        time=70.0,
        kind="kernel",
        netns="cni-1",
        pod="shop/web",
        daemon="",
        command=["ip", "link", "set", "eth0", "down"],
        effects=[],
        is_in_effect=False,
        undo=[],
    )
    listed = ChangeList(list(change_list.of_machines("node-0", [record], -60.0)), now=20.0)
    [change] = listed.select(Name("Pod", "shop", "web"), since=10.0)
    assert listed.select(Name("", "", "node-0")) == [change]
    assert listed.select(Name("Service", "", "web")) == listed.select(since=10.5) == []
    line = change_list.as_text([change], verbose=True)
    assert line.endswith("  pod shop/web  ip link set eth0 down (no longer in effect)")


def test_a_fault_has_an_undo_only_if_healing_ends_no_other_one() -> None:
    cut = LinkFault(machines("a"), machines("b"))
    faults = [cut, ProcessFault("crash", "b"), ProcessFault("hang", "c"), ProcessFault("hang", "d")]
    times = {str(fault): 1.0 for fault in faults[:3]}
    entries = change_list.of_faults([*map(ActiveFault, faults)], times)
    assert [entry.change.undo for entry in entries] == ["", "", "podwire heal c"]
    [entry] = change_list.of_faults([ActiveFault(cut)], times)
    assert entry.change.undo == "podwire heal a b"
    stop = ProcessFault("stop", "a", "kube-proxy")
    assert not list(change_list.of_faults([ActiveFault(stop)], {str(stop): 1.0}))
    active = [*map(ActiveFault, [*faults, stop])]
    assert change_list.undated_faults(active, times) == [str(faults[3])]


def test_a_deleted_service_keeps_the_addresses_that_are_still_free() -> None:

    def spec_with(*others: dict[str, Any]) -> Any:
        [change] = with_recreatable_objects([deletion], {}, others)
        return change["before"] and change["before"]["spec"]

    address = {"clusterIP": "10.3.0.5", "clusterIPs": ["10.3.0.5"]}
    old = service("web", ports=[{"nodePort": 30001}, {"nodePort": 30002}], **address)
    deletion = ObjectChange(
        time=0, actor="", before=old, after=None, is_partial=False, is_replaced=False, held=[]
    )
    still_free = spec_with(service("db", node_port=30001, **address))
    assert still_free == {"selector": {"app": "web"}, "ports": [{}, {"nodePort": 30002}]}
    other = service("db", clusterIP="10.3.0.6", clusterIPs=["10.3.0.6"])
    assert spec_with(other, service("web", node_port=30001, **address)) == old["spec"]


def test_since_is_a_duration_or_a_time() -> None:
    assert earliest_time("1m30s", now=100.0) == 10.0
    assert earliest_time("1970-01-01T00:01:00Z", now=100.0) == 60.0
    for mistake in ("-5m", "yesterday"):
        with pytest.raises(UsageError, match="--since: expected a duration"):
            earliest_time(mistake, now=100.0)


@pytest.mark.parametrize("kind", ["Secret", "ConfigMap"])
def test_a_helm_revision_has_one_line_but_programs_get_each_write(kind: str) -> None:
    first, second = (
        {"kind": kind, "metadata": {"name": f"sh.helm.release.v1.a.v9.v{n}", "namespace": "shop"}}
        for n in (1, 2)
    )
    recorded = journal((None, first), (first, first), (None, second), (first, first))
    entries = change_list.of_objects(Evidence(**recorded))
    listed = ChangeList(list(entries), now=0.0)
    lines = listed.select(view="text")
    assert [(each.summary, each.is_in_effect, each.undo) for each in lines] == [
        ("in Helm release shop/a.v9, revision 1 was created", False, ""),
        ("in Helm release shop/a.v9, revision 2 was created", True, ""),
    ]
    assert listed.select(Name("", "", "a.v9"), view="text") == lines
    records = [f"{kind} shop/sh.helm.release.v1.a.v9.v{n}" for n in (1, 1, 2, 1)]
    assert [each.target for each in listed.select()] == records
