"""How a pod that does not serve becomes an effect of the cause of its call."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from podwire.diagnosis.core.calls.dependencies import (
    Explanation,
    Link,
    explanation_of,
    failing_pod,
    failing_server,
    of_same_pods,
    report_of,
    symptom_of,
    waiting_pods,
    why_unfollowed,
    with_explanations,
)
from podwire.diagnosis.core.calls.lasting_calls import (
    call_notes,
    lasting_calls,
    note_on_omitted,
)
from podwire.diagnosis.core.model.finding import Depth
from podwire.emulator.base.remedy import Remedy
from tests.support.diagnosis.calls import CART, CRASHED, NO_DB, SHOP, calling, connection, lookup
from tests.support.diagnosis.edits import edited, with_field
from tests.support.diagnosis.evidence import Fields, pod, service
from tests.support.diagnosis.servers import WEB_IP, site
from tests.support.diagnosis.services import CLUSTER_IP, DELETED, about, finding, kind_of, web_pod

CRASHED_CART = with_field(CART, "status", CRASHED["status"] | {"podIP": "10.244.1.5"})
NO_IMAGE = with_field(
    CRASHED, "status.containerStatuses.0.state", {"waiting": {"reason": "ImagePullBackOff"}}
)
SHOP_CRASH = finding("pod-crash", "Pod/shop", "Pod shop crashes.", "Read its log.", Depth.WORKLOAD)
CART_CRASH = finding("pod-crash", "Pod/cart", "Pod cart crashes.", "Read that log.", Depth.WORKLOAD)
CART_STARTS = replace(CART_CRASH, kind="pod-starting")
OF_SHOP, OF_CART = Explanation(NO_DB, ("Pod shop waits",)), Explanation(NO_DB, ("Pod cart waits",))


def explained(*chain: Link, last_line: str = "") -> Explanation:
    evidence = calling([], CRASHED, CRASHED_CART, service("cart"), last_line=last_line)
    return explanation_of(SHOP_CRASH, chain, evidence)


@pytest.mark.parametrize(
    ("obj", "ports", "kind"),
    [
        (CRASHED, [], "pod-crash"),
        (SHOP, [], "no-listener"),
        (SHOP, [80], None),
        (NO_IMAGE, [], None),
    ],
)
def test_only_a_pods_program_has_a_symptom(obj: Fields, ports: list[int], kind: Any) -> None:
    assert kind_of(symptom_of(obj, calling([], obj, listening={"shop": ports}))) == kind


@pytest.mark.parametrize(
    ("kind", "subject", "obj", "ports", "is_followed"),
    [
        ("pod-crash", "Pod/shop", CRASHED, [80], True),
        ("pod-crash", "Pod/gone", CRASHED, [], False),
        ("pod-image", "Pod/shop", CRASHED, [], False),
        ("no-listener", "Pod/shop", SHOP, [], True),
        ("no-listener", "Pod/shop", SHOP, [81], False),
        ("no-listener", "Pod/gone", SHOP, [], False),
        ("flapping", "Pod/shop", CRASHED, [80], False),
        ("target-port", "Service/shop", SHOP, [], True),
        ("target-port", "Service/shop", SHOP, [81], False),
        ("target-port", "Service/shop", CRASHED, [], False),
        ("target-port", "Service/gone", SHOP, [], False),
        ("service-port", "Service/shop", SHOP, [], False),
    ],
)
def test_which_findings_end_at_a_program(
    kind: str, subject: str, obj: Fields, ports: list[int], is_followed: bool
) -> None:
    evidence = calling([], obj, service("shop"), listening={"shop": ports})
    assert failing_pod(finding(kind, subject, "", ""), evidence) == (obj if is_followed else None)


def test_an_address_has_a_symptom_only_if_none_of_its_pods_serves() -> None:
    evidence = calling([], CRASHED, service("shop"))
    assert kind_of(failing_server(CLUSTER_IP, evidence)) == "pod-crash"
    assert kind_of(failing_server(SHOP["status"]["podIP"], evidence)) == "pod-crash"
    assert failing_server("192.0.2.1", evidence) is None
    assert failing_server(CLUSTER_IP, edited(evidence, web_pod(labels={"app": "shop"}))) is None


def test_a_machine_that_has_only_missed_its_turn_is_named() -> None:
    assert why_unfollowed(WEB_IP, {"node-1", "node-0"}, site()).subject.name == "node-0"


def test_a_pod_waits_if_its_calls_have_failed_for_long_and_it_should_serve() -> None:
    def waiting(*objects: Fields, age_s: float = 20) -> list[str]:
        calls = [lookup(first_age_s=age_s), lookup("new", first_age_s=3)]
        return [each.subject.name for each in waiting_pods(calling(calls, web_pod(), *objects))]

    assert waiting(CRASHED) == ["shop"]
    assert waiting(CRASHED, age_s=19) == []
    assert waiting(SHOP, CART, service("web"), service("cart")) == ["cart"]
    assert waiting(SHOP, service("shop", ip="None")) == []
    assert waiting(NO_IMAGE, CRASHED_CART) == ["cart"]


def test_a_chain_of_needed_calls_leads_to_its_root() -> None:
    root, (of_cart, of_shop) = explained(
        Link(CRASHED, connection(), CART_CRASH, is_needed=True),
        Link(CRASHED_CART, lookup(), replace(NO_DB, is_note=True), is_needed=True),
        last_line="bye",
    )
    assert root == replace(NO_DB, replaced_kinds=("pod-crash",))
    assert of_cart.endswith('because its lookup of db fails (last log line: "bye")')
    assert of_shop.endswith('because its connection to cart:80 fails (last log line: "bye")')


def test_pods_that_need_each_other_are_stuck() -> None:
    to_cart = Link(CRASHED, connection(), CART_CRASH, is_needed=True)
    back = Link(CRASHED_CART, lookup("shop"), SHOP_CRASH, is_needed=True)
    root, _ = explained(to_cart, back)
    assert (root.kind, root.cause) == ("pod-stuck", "The pods cart and shop wait for each other.")
    root, _ = explained(to_cart, back._replace(cause=CART_CRASH))
    assert root.cause == "Pod cart waits for itself."
    assert explained(to_cart).root == CART_CRASH


HEDGE = "fails too, which may or may not be the reason"


@pytest.mark.parametrize(
    ("call", "cause", "clue"),
    [
        (None, None, ""),
        (lookup(), None, "; its last lookup of db failed, but no fault is found on that path now"),
        (lookup(), NO_DB, f"; its lookup of db {HEDGE}: there is no Service db"),
        (lookup(), CART_CRASH, f"; its lookup of db {HEDGE}: pod cart crashes"),
        (connection("::1"), SHOP_CRASH, f"; its connection to [::1]:80 {HEDGE}: pod shop crashes"),
    ],
)
def test_a_call_that_may_be_optional_is_only_mentioned(call: Any, cause: Any, clue: str) -> None:
    expected = replace(SHOP_CRASH, cause=f"Pod shop crashes{clue}.")
    assert explained(Link(CRASHED, call, cause)) == Explanation(expected)


def test_a_pod_that_looks_up_its_own_replicas_may_need_them_published() -> None:
    root, _ = explained(Link(CRASHED, lookup("peers"), SHOP_CRASH))
    assert root.cause.endswith("resolves only when this pod or one of its replicas is ready.")
    assert root.remedy.endswith("set publishNotReadyAddresses in the Service. Read its log.")


def test_a_log_line_is_shortened_and_cannot_end_its_quotation() -> None:
    root, _ = explained(Link(CRASHED), last_line='bad "MODE"\x1b[2J' + "0" * 999)
    assert r'last log line is "bad \"MODE\"\x1b[2J000' in root.cause
    assert "0" * 300 not in root.cause


def test_the_pods_with_one_cause_share_a_finding() -> None:
    explanations = {SHOP_CRASH: OF_SHOP, CART_CRASH: OF_CART}
    (found,) = with_explanations([SHOP_CRASH, CART_CRASH], explanations)
    assert found.cause == "There is no Service db; pod shop waits."
    assert (found.effects, found.is_note) == (("Pod cart waits.",), False)


def test_a_reported_cause_gets_the_pod_as_an_effect_and_is_no_longer_a_note() -> None:
    found = with_explanations([CART_CRASH, NO_DB, SHOP_CRASH], {SHOP_CRASH: OF_SHOP})
    assert found == [CART_CRASH, replace(NO_DB, effects=("Pod shop waits.",))]
    note = replace(NO_DB, is_note=True)
    assert with_explanations([note], {SHOP_CRASH: OF_SHOP}) == [OF_SHOP.finding]


def test_two_missing_names_with_the_same_advice_are_two_faults() -> None:
    other = finding("name-unknown", "Service/cache", "There is no Service cache.", NO_DB.remedy)
    assert report_of(NO_DB, [other, NO_DB]) is NO_DB


def test_waiting_for_the_start_of_another_pod_is_no_problem() -> None:
    waits, stuck = OF_SHOP._replace(root=CART_STARTS), replace(SHOP_CRASH, kind="pod-stuck")
    assert with_explanations([], {stuck: waits, CART_CRASH: OF_CART}) == [OF_CART.finding]
    assert with_explanations([], {stuck: Explanation(stuck)}) == []
    assert with_explanations([stuck], {stuck: waits})[0].is_note
    assert not with_explanations([stuck], {stuck: OF_SHOP})[0].is_note
    assert not with_explanations([SHOP_CRASH], {SHOP_CRASH: waits})[0].is_note


def test_a_pod_in_a_restart_loop_keeps_failing_although_its_cause_alternates() -> None:
    starts, silent = (replace(SHOP_CRASH, kind=kind) for kind in ("pod-starting", "no-listener"))
    now = {each: Explanation(each) for each in (starts, silent, CART_CRASH)}
    assert of_same_pods(now, {SHOP_CRASH: OF_SHOP}, [NO_DB]) == [starts]
    assert of_same_pods(now, {SHOP_CRASH: OF_SHOP}, []) == []
    assert of_same_pods(now, {silent: OF_SHOP}, [NO_DB]) == []


def test_some_calls_get_no_note_although_they_keep_failing() -> None:
    calls = [lookup(), connection("127.0.0.1", failed_probes=9)]
    evidence = calling(calls, pod("shop", metadata=DELETED), web_pod(), CART)
    assert lasting_calls(evidence) == [(CART, lookup())]
    links = [Link(SHOP, lookup(), cause) for cause in (None, CART_STARTS, NO_DB)]
    (note,) = call_notes(links, [], evidence)
    assert note.cause == "The lookup of db keeps failing in pod shop: there is no Service db."


def test_the_pods_whose_calls_were_not_examined_are_named() -> None:
    note = note_on_omitted([SHOP, CART, SHOP])
    assert (note.is_note, note.subject) == (True, about("Pod/shop"))
    assert note.cause.endswith("there are more in cart and shop.")


def test_a_fault_of_the_network_replaces_only_a_guess_about_a_probe() -> None:
    def remedy(own: str, cause: Any) -> str:
        unready = replace(SHOP_CRASH, kind="pod-probe", remedy=own)
        root, _ = explanation_of(unready, [Link(CRASHED, lookup(), cause)], calling([], CRASHED))
        assert root.kind == "pod-probe"
        return root.remedy

    guess = Remedy("Correct the readinessProbe of container main, or the server", purpose="guess")
    fault = finding("sysctl-mismatch", "Machine/node-0", "Forwarding is off.", "", Depth.KERNEL)
    assert remedy(guess, fault) == "Pod shop may recover when that fault is repaired."
    assert remedy("Bind the server to 0.0.0.0.", fault) == "Bind the server to 0.0.0.0."
    for intended in (NO_DB, replace(fault, is_note=True), replace(fault, kind="policy-dns")):
        assert remedy(guess, intended) == guess
