"""What a write costs the API server does not depend on how many others watch or exist."""

from __future__ import annotations

import json

import pytest

from podwire.agents.apiserver.handlers.watch_stream import Watcher
from podwire.agents.apiserver.storage.cache import Bucket
from podwire.agents.apiserver.storage.entries import Entry, Event
from podwire.agents.apiserver.storage.selection import Selection
from podwire.emulator.kube.apimachinery import fieldselector, labels
from podwire.emulator.kube.apimachinery.kinds.core.pod import KIND as PODS
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.lifecycle import prepare_update
from podwire.emulator.kube.apimachinery.objects import dump_json
from tests.support.builders import pod
from tests.support.operations import executed_lines

KNOWN = fieldselector.selectable_fields(PODS, {})


def pod_entry(node: str, revision: int, **metadata: object) -> Entry:
    obj = pod("p", node, namespace="ns", labels={}, metadata=metadata)
    return Entry("ns/p", dump_json(obj), revision)


def selection(fields: str) -> Selection:
    return Selection(PODS, "", labels.parse(""), fieldselector.parse(fields, KNOWN))


def watched(wanted: list[str]) -> tuple[Bucket, list[Watcher]]:
    bucket = Bucket(0)
    watchers = []
    for number, fields in enumerate(wanted):
        chosen = selection(fields)
        watchers.append(Watcher(chosen.matches))
        bucket.watchers.add(number, watchers[-1].deliver, chosen)
    return bucket, watchers


def test_watchers_see_what_enters_and_leaves_their_selection() -> None:
    bucket, watchers = watched(
        ["", "spec.nodeName=a", "spec.nodeName=b", "spec.nodeName!=a", "spec.nodeName="]
    )
    for revision, node in enumerate(["", "a", "a", "b"], 1):
        bucket.put(pod_entry(node, revision))
    bucket.drop("ns/p", 5)
    seen = [[(kind, event.revision) for kind, event in each.queue] for each in watchers]
    assert seen == [
        [("ADDED", 1), ("MODIFIED", 2), ("MODIFIED", 3), ("MODIFIED", 4), ("DELETED", 5)],
        [("ADDED", 2), ("MODIFIED", 3), ("DELETED", 4)],
        [("ADDED", 4), ("DELETED", 5)],
        [("ADDED", 1), ("DELETED", 2), ("ADDED", 4), ("DELETED", 5)],
        [("ADDED", 1), ("DELETED", 2)],
    ]
    for number in range(len(watchers)):
        assert len(bucket.watchers) == len(bucket.watchers.every()) == len(watchers) - number
        bucket.watchers.remove(number)
        bucket.watchers.remove(number)
    assert not bucket.watchers


def test_a_change_costs_the_same_with_ten_times_the_nodes() -> None:
    def lines(nodes: int) -> int:
        bucket, watchers = watched([f"spec.nodeName=node-{number}" for number in range(nodes)])
        bucket.put(pod_entry("node-3", 1))
        used = executed_lines(lambda: bucket.put(pod_entry("node-3", 2)))
        assert [len(each.queue) for each in watchers[:5]] == [0, 0, 0, 2, 0]
        return used

    assert lines(100) == lines(10)


@pytest.mark.parametrize("fields", [{}, {"labels": {"a": 'q"\\ü'}}, {"resourceVersion": "7"}])
def test_an_object_is_sent_as_it_is_stored(fields: dict[str, object]) -> None:
    entry = pod_entry("a", 12, **fields)
    event = Event(None, entry, 12)
    line = json.loads(event.line("ADDED", "v1", b'{"kind":"Pod","apiVersion":"v1",', None))
    assert line == {"type": "ADDED", "object": entry.obj}
    assert line["object"]["metadata"]["resourceVersion"] == "12"
    assert json.loads(b"{%b}" % entry.body("x", lambda obj: obj)) == json.loads(
        b"{%b}" % entry.body("v1", None)
    )


def test_a_status_update_does_not_traverse_the_spec() -> None:
    assert PODS in load_kinds()

    def lines(containers: int) -> int:
        old = pod_entry("a", 1, uid="u").obj
        old["spec"]["containers"] = [{"name": f"c{n}", "image": "i"} for n in range(containers)]
        new = {**old, "status": {"phase": "Running"}}
        made = prepare_update(PODS, new, old, subresource="status")
        assert made == new
        made["metadata"]["name"] = "other"
        assert old["metadata"]["name"] == "p"
        return executed_lines(lambda: prepare_update(PODS, new, old, subresource="status"))

    assert lines(100) == lines(10)
