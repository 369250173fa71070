"""The order in which corrections are tried, on Nodes whose labels decide whether all works."""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING, Any

from podwire.agents.controllers.daemonset.reasons import why_absent, why_no_pod
from podwire.emulator.kube.changes import trials
from podwire.emulator.kube.changes.corrections import (
    applied,
    keyed,
    problem_of,
    reason_of,
    remedy_of,
    removals,
    undoing,
)
from podwire.emulator.kube.changes.reading import NO_JOURNAL, ObjectJournal
from podwire.emulator.kube.changes.records import key_of

if TYPE_CHECKING:
    from collections.abc import Callable

Object = dict[str, Any]


def node(name: str, **labels: str) -> Object:
    return {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels}}


def peer(name: str, **spec: object) -> Object:
    return {"apiVersion": "a.io/v1", "kind": "Peer", "metadata": {"name": name}, "spec": spec}


def journal_of(*writes: tuple[Object | None, Object | None], step_s: float = 60) -> ObjectJournal:
    changes, objects = [], {}
    for number, (before, after) in enumerate(writes):
        head = {"time": number * step_s, "actor": "", "is_partial": False}
        changes.append({**head, "before": before, "after": after})
        objects[key_of(after or before)] = after
    return ObjectJournal(changes, {key: obj for key, obj in objects.items() if obj}, 0.0)


def found(journal: ObjectJournal, is_good: Callable[[Object], bool]) -> list[str]:
    """Describe the repairs; ``is_good`` gets each object's labels or spec by its name."""

    def works(repair: Any) -> bool:
        objects = applied(repair, journal.objects).items()
        return is_good({k.name: o.get("spec", o["metadata"].get("labels", {})) for k, o in objects})

    guesses = list(removals(journal.objects.values(), [("spec",)]))
    return [problem_of(each) for each in trials.repairs(journal, lambda: guesses, works)]


def test_the_newest_change_that_matters_comes_before_the_customization() -> None:
    journal = journal_of(
        (peer("p", mesh=True), peer("p", mesh=False)),
        (node("a", role="rr", x="1"), node("a", x="2")),
        (node("b"), node("b", harmless="yes")),
    )
    assert found(journal, lambda now: now["p"].get("mesh", True) or "role" in now["a"]) == [
        "Node a lost the label role=rr",
        "Peer p got spec.mesh: false instead of true",
        "Peer p has spec.mesh: false",
    ]


def test_two_faults_come_before_the_customization_without_what_lies_between() -> None:
    journal = journal_of(
        (peer("p", mesh=True), peer("p", mesh=False)),
        (node("a", role="rr", x="1"), node("a", x="2")),
        (node("c"), node("c", harmless="yes")),
        (peer("q", asn=1), None),
    )
    repairs = found(
        journal, lambda now: now["p"].get("mesh") or ("role" in now["a"] and "q" in now)
    )
    assert repairs[0] == "Node a lost the label role=rr, and Peer q was deleted"


def test_a_field_that_was_edited_twice_gets_its_last_working_value() -> None:
    versions = [peer("p", asn=asn) for asn in (1, 2, 3, 4)]
    journal = journal_of(*pairwise(versions))
    repairs = found(journal, lambda now: now["p"].get("asn") in (1, 2))
    assert repairs[0] == "Peer p got spec.asn: 4 instead of 2"


def test_one_command_is_undone_on_all_its_objects() -> None:
    writes = [(node(name), node(name, off="1")) for name in "abc"]
    writes.append((node("d"), node("d", off="2")))

    def is_good(now: Object) -> bool:
        return not now["b"]

    together = "Node a, Node b and Node c got the label off=1"
    assert found(journal_of(*writes, step_s=0.1), is_good)[0] == together
    assert found(journal_of(*writes), is_good)[0] == "Node b got the label off=1"


def test_a_new_object_keeps_its_harmless_fields_and_its_selector() -> None:
    journal = journal_of((None, peer("p", nodeSelector="a", log="x", port=1)))
    repairs = found(journal, lambda now: not {"nodeSelector", "port"} <= now.get("p", {}).keys())
    assert repairs[0] == "Peer p has spec.port: 1"
    assert repairs[1].startswith("Peer p was created with {")
    assert remedy_of([undoing(peer("p"), None)]) == "Undo that change, which deletes Peer p"


def test_a_node_is_never_deleted() -> None:
    assert found(journal_of((None, node("a"))), lambda now: "a" not in now) == []


def test_a_repair_with_side_effects_is_the_last_resort() -> None:
    first, second = ([undoing(None, peer(name))] for name in "pq")
    assert trials.best([first, second], lambda repair: repair is first) is second
    assert trials.best([first, second], lambda repair: True) is first
    assert not trials.best([], lambda repair: False)


def test_no_guess_edits_another_object_if_an_undo_works() -> None:
    undo = [undoing(node("a"), node("a", role="rr"))]
    same, other = (
        [undoing(node(name, old="x"), node(name))._replace(remedy="Remove it")] for name in "ab"
    )
    assert trials.best([undo, other], lambda repair: repair is undo) is undo
    assert trials.best([undo, other, same], lambda repair: repair is undo) is same


def test_an_undo_keeps_the_status_and_has_a_command() -> None:
    repair = [undoing(node("a"), node("a", role="rr"))]
    (edited,) = applied(repair, keyed([{**node("a"), "status": {"phase": "Running"}}])).values()
    assert edited == {**node("a", role="rr"), "status": {"phase": "Running"}}
    assert reason_of("k", repair, "a").commands == [["kubectl", "label", "node/a", "role=rr"]]


def test_a_daemon_set_keeps_the_selector_that_worked() -> None:
    spec = {"template": {"spec": {"nodeSelector": {"net": "on"}}}}
    metadata = {"name": "d", "namespace": "n"}
    daemon_set = {"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": metadata, "spec": spec}
    reason = why_no_pod(daemon_set, node("a"), journal_of((node("a", net="on"), node("a"))))
    assert reason.cause == (
        "Node a lost the label net=on, which matters to spec.template.spec.nodeSelector of "
        "DaemonSet n/d"
    )
    guess = why_no_pod(daemon_set, node("a"), NO_JOURNAL)
    assert guess.cause == 'DaemonSet n/d has spec.template.spec.nodeSelector.net: "on"'
    deletion = why_absent("n", "d", "a", journal_of((daemon_set, None)))
    assert deletion.cause == "DaemonSet n/d was deleted"
    assert '"nodeSelector":{"net":"on"}' in deletion.commands[0][-1]
    assert why_absent("n", "other", "a", journal_of((daemon_set, None))) is None


def test_a_label_matters_only_to_a_selector_that_tests_it() -> None:
    repair = [undoing(node("a", excluded=""), node("a"))]

    def clause(selector: Object) -> str:
        guesses = removals([peer("p", nodeSelectors=[selector])])
        return trials.unmatched_selector(repair, guesses, lambda repair: True)

    expression = {"key": "excluded", "operator": "DoesNotExist"}
    for selector in ({"matchLabels": {"excluded": "no"}}, {"matchExpressions": [expression]}):
        assert clause(selector) == ", which matters to spec.nodeSelectors of Peer p"
    assert clause({"matchLabels": {"edge": "excluded"}}) == ""
    assert clause({"matchExpressions": [{**expression, "key": "edge"}]}) == ""
