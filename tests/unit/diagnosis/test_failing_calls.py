"""Calls that keep failing: their notes, when they are blamed, and their effects on the map."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any
from unittest.mock import Mock

from podwire.diagnosis.core.calls.dependencies import (
    Explanation,
    Link,
    explanation_of,
    symptom_of,
    why_unfollowed,
)
from podwire.diagnosis.core.calls.lasting_calls import call_notes, lasting_calls
from podwire.diagnosis.core.calls.necessity import calls_of_probes, is_needed
from podwire.diagnosis.core.model.finding import Depth, Removal, removing
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.host.control.node_changes import Deletion
from podwire.map.core.effects import pointing_to_cause
from podwire.map.core.keys import finding_identity
from podwire.map.outcomes import WatchedOutcomes
from tests.support.diagnosis.calls import CART, CRASHED, EXITED, NO_DB, SHOP, calling, lookup
from tests.support.diagnosis.evidence import Fields, listener, pod, service
from tests.support.diagnosis.services import cluster_with, event, finding

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence


def test_only_repeated_calls_last_and_each_target_has_its_turn() -> None:
    calls = [lookup(), lookup("once", failures=1), lookup("old", last_age_s=55), lookup("cache")]
    lasting = lasting_calls(calling(calls, SHOP, CART))
    assert [call["name"] for _, call in lasting] == ["db", "cache", "db", "cache"]


def test_the_calls_of_a_completed_container_do_not_last() -> None:
    completed = EXITED | {"state": {"terminated": {"exitCode": 0}}}
    job = pod("shop", status={"containerStatuses": [completed]})
    assert lasting_calls(calling([lookup()], job)) == []


def test_the_callers_of_one_target_share_a_note_unless_a_finding_has_its_cause() -> None:
    links, evidence = [Link(each, lookup(), NO_DB) for each in (SHOP, CART)], cluster_with()
    (note,) = call_notes(links, [], evidence)
    assert (note.kind, note.is_note, note.remedy) == ("failing-call", True, "Create it.")
    assert note.replaced_kinds == ("name-unknown",)
    assert note.cause.startswith("The lookup of db keeps failing in pods cart")
    assert note.cause.endswith("shop: there is no Service db.")
    assert call_notes(links, [NO_DB], evidence) == []
    assert call_notes(links, [replace(NO_DB, is_note=True)], evidence) == [note]


def test_a_loss_on_a_link_that_has_a_finding_gets_no_note() -> None:
    cut = finding("link-cut", "Machine/a", "Cut.", "Heal.", Depth.LINK, node="a", peer="b")
    loss = finding("link-loss", "Machine/b", "Lost.", "Restore.", Depth.LINK, node="b")
    links = [Link(SHOP, lookup(), loss)]
    assert not call_notes(links, [cut], cluster_with())
    assert call_notes(links, [replace(cut, peer="c")], cluster_with())


def test_a_starting_server_needs_only_what_the_cluster_seems_to_have() -> None:
    starting, call = pod("shop", ready=False), lookup("ledgre")
    starting["status"]["conditions"].append({"type": "Initialized", "status": "True"})
    assert not is_needed(call, starting, calling([call], starting))
    assert is_needed(call, starting, calling([call], starting, service("ledger")))


def test_a_starting_server_needs_localhost_only_if_a_service_has_that_port() -> None:
    starting = pod("shop", ready=False)
    starting["status"]["conditions"].append({"type": "Initialized", "status": "True"})
    for port, expected in ((80, True), (8126, False)):
        call = lookup("") | {"address": "127.0.0.1", "port": port, "protocol": "tcp"}
        assert is_needed(call, starting, calling([call], starting, service("ledger"))) == expected


def killed(output: str, **activity: Any) -> tuple[Fields, Evidence]:
    """Return a pod that its liveness probe has killed while a lookup failed, and its cluster."""
    main = {"name": "main", "livenessProbe": {"httpGet": {"port": 80}}}
    shop = CRASHED | {"spec": CRASHED["spec"] | {"containers": [main]}}
    failure = event(shop, "Unhealthy", f"Liveness probe failed: {output}", "main")
    kill = event(shop, "Killing", "Container main failed liveness probe", "main")
    return shop, calling([lookup()], shop, failure, kill, exit_age_s=1, **activity)


def test_a_killed_server_has_the_kind_of_its_call_and_may_be_slow_unless_it_waits() -> None:
    for line, may_be_slow in (("Could not resolve host: db", True), ("Waiting for db", False)):
        shop, evidence = killed("connection refused", last_line=line, last_listeners=[])
        link = Link(shop, lookup(), NO_DB, is_needed(lookup(), shop, evidence))
        symptom = symptom_of(shop, evidence)
        assert symptom is not None
        result = explanation_of(symptom, [link], evidence).finding
        assert (result.kind, result.replaced_kinds) == ("name-unknown", ("pod-probe",))
        assert ("may or may not" in result.cause) == ("probe" in result.remedy) == may_be_slow
        assert result.remedy.lower().endswith("create it.")


def test_a_kill_by_a_wrong_probe_does_not_show_that_a_call_is_needed() -> None:
    assert not is_needed(lookup(), *killed("statuscode: 404"))
    assert not is_needed(lookup(), *killed("connection refused", last_listeners=[listener(81)]))


def test_probes_need_one_of_the_calls_that_have_begun_to_fail_with_them() -> None:
    unready = pod("shop", ready=False)

    def count(*calls: Any) -> int:
        return len(calls_of_probes(unready, calling(list(calls), unready)))

    by_chance = lookup(failed_probes=1, has_succeeded=True)
    assert count(by_chance) == 0
    assert count(by_chance | {"failures": 2}, lookup("metrics")) == 1
    assert count(by_chance, by_chance | {"name": "cache"}) == 2
    assert count(by_chance, lookup("metrics", failed_probes=1)) == 0


def test_a_path_that_cannot_be_followed_points_to_the_absent_machine() -> None:
    evidence = calling([lookup()], CRASHED, CART, exit_age_s=1)
    assert why_unfollowed("10.244.1.5", (), evidence) is None
    absence = why_unfollowed("10.244.1.5", (), replace(evidence, silent={"node-1": "timeout"}))
    symptom = symptom_of(CRASHED, evidence)
    assert absence is not None
    assert symptom is not None
    root, _ = explanation_of(symptom, [Link(CRASHED, lookup(), absence=absence)], evidence)
    assert (root.kind, root.remedy) == ("pod-crash", absence.remedy)
    assert root.cause.endswith("on that path node-1 does not respond.")


def test_an_effect_on_the_map_keeps_its_kind_and_has_no_advice() -> None:
    evidence = calling([lookup()], CRASHED, exit_age_s=1)
    symptom = symptom_of(CRASHED, evidence)
    assert symptom is not None
    assert "podwire diagnose" in pointing_to_cause(symptom, None, evidence).remedy
    chain = [Link(CRASHED, lookup(), NO_DB, is_needed=True)]
    effect = pointing_to_cause(symptom, explanation_of(symptom, chain, evidence), evidence)
    assert (effect.kind, effect.remedy) == ("pod-crash", "")
    assert effect.cause.endswith(": there is no Service db.")
    assert pointing_to_cause(symptom, None, calling([], CRASHED)) == symptom


def test_the_map_copies_no_untried_deletion_from_an_explanation() -> None:
    evidence = calling([lookup()], CRASHED, exit_age_s=1)
    symptom = symptom_of(CRASHED, evidence)
    assert symptom is not None
    removal = Removal((Deletion("node-0", "root", ("ip", "route", "del", "10.9.0.0/16")),))
    root = removing(
        replace(symptom, remedy=Remedy("Repair it", "ip route del 10.9.0.0/16")), removal
    )
    outcomes = WatchedOutcomes(Mock(), notify=Mock(), slowdown=1)
    outcomes._explanations[finding_identity(symptom)] = Explanation(root)

    assert "There is no command" in outcomes.explained(symptom, evidence).remedy


def test_the_limit_is_reported_first_and_each_note_counts_its_unexamined_callers() -> None:
    links = [Link(SHOP, lookup(name), NO_DB) for name in ("db", "cache")]
    omitted = [(CART, lookup()), (pod("till"), lookup()), (CART, lookup("queue"))]
    limit, db, cache = call_notes(links, [], cluster_with(), omitted)
    assert limit.cause.startswith("Only 32 of 35 failing calls were examined")
    assert "in pod shop (and in 2 more, not examined): " in db.cause
    assert "in pod shop: " in cache.cause


def test_a_note_is_one_sentence_however_its_cause_is_written() -> None:
    for text in ("Nothing listens", "Nothing listens."):
        cause = replace(NO_DB, cause=text, remedy="Use the name db.shop")
        (note,) = call_notes([Link(SHOP, lookup(), cause)], [], cluster_with())
        assert note.cause.endswith("in pod shop: nothing listens.")
        assert note.remedy == cause.remedy
