"""How repeated probes separate broken paths from random loss, and when probing stops."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.diagnosis.core.packets.exchanges import Probed
from podwire.diagnosis.core.probes.choices import (
    CONFIRMATIONS,
    LOSS_PROBES,
    MIN_ROUND,
    RETRANSMITTED_S,
    Choice,
    Summary,
    choices_of,
    further_probes,
    has_untried_alternative,
    is_failure_certain,
    links_of,
    one_sided,
    summarize,
)
from tests.support.diagnosis.services import CLUSTER_IP, POD_CLIENT, header, probe, rule, step

A, B = "10.244.1.1", "10.244.1.2"
PLAN: Any = {}
RATE_LIMIT = "-m limit --limit 5/sec -j DROP"


def probed(
    endpoint: str, result: str, *steps: Any, answered: bool = False, **fields: Any
) -> Probed:
    """Return a probe that the Service at ``CLUSTER_IP`` has sent to an endpoint."""
    return Probed(
        PLAN, probe(CLUSTER_IP, 80, result, *steps, to=(endpoint, 80), **fields), answered
    )


def passed(endpoint: str, *steps: Any, **fields: Any) -> Probed:
    return probed(endpoint, "ok", step(), *steps, answered=True, **fields)


def lost(endpoint: str, *steps: Any, by_rule: str = "") -> Probed:
    drop = step("drop", rule=rule(text=by_rule) if by_rule else None)
    return probed(endpoint, "timeout", *steps, drop)


def hop(router: str, via: str, options: int = 2, **fields: Any) -> dict[str, Any]:
    """Return the step in which a router chooses one of several next hops."""
    route = {"via": via, "device": "eth1"}
    return step("route", router, route=route, next_hops=[route] * options, **fields)


def test_the_choices_are_the_endpoint_and_the_next_hops_of_multipath_routes() -> None:
    steps = [
        hop("tor", "spine-0", options=3),
        hop("spine-0", "only", options=0),
        step("route", "no-route", next_hops=[{}]),
        hop("far", "spine-1", direction="reply", outer=header("172.18.0.11", "172.18.0.10")),
        hop("far", "spine-0", direction="error"),
    ]
    endpoint = Choice(CLUSTER_IP, A)
    request = Choice("tor", "spine-0 eth1", (POD_CLIENT.ip, CLUSTER_IP), 3)
    reply = Choice("far", "spine-1 eth1", ("172.18.0.11", "172.18.0.10"), 2)
    assert list(choices_of(passed(A, *steps))) == [endpoint, request, reply]
    assert list(choices_of(passed(CLUSTER_IP, *steps))) == [request, reply]
    assert list(choices_of(passed(A, *steps, purpose="full-size"))) == [endpoint, request]
    http = passed(A, hop("later", "spine-0"))._replace(handshake=steps[:1])
    assert list(choices_of(http)) == [endpoint, request]


def test_the_links_of_a_probe_are_its_endpoint_and_its_next_hops() -> None:
    direct = passed(CLUSTER_IP, hop("tor", "spine-0"))
    assert list(links_of([direct])) == [(CLUSTER_IP, CLUSTER_IP), ("tor", "spine-0 eth1")]


def test_a_machine_is_one_sided_if_some_probe_to_the_endpoint_avoids_it_in_the_other_way() -> None:
    def through(endpoint: str, request: str, reply: str) -> Probed:
        return probed(endpoint, "ok", step(node=request), step(node=reply, direction="reply"))

    untraced = probed(A, "ok")
    assert set(one_sided([through(A, "one", "one"), through(B, "two", "two"), untraced])) == set()
    assert set(one_sided([through(A, "one", "two")])) == {("one", "request"), ("two", "reply")}
    # The request of the second probe and the reply of the first can be one connection's paths.
    assert set(one_sided([through(A, "one", "one"), through(A, "two", "one")])) == {
        ("one", "reply"),
        ("two", "request"),
    }


def test_nodes_that_share_an_address_are_not_one_sided_for_the_probes_of_each_other() -> None:
    def entering(node: str, router: str = "one") -> Probed:
        replies = (step(node=name, direction="reply") for name in (node, router))
        return probed(A, "ok", step(node=router), step("dnat", node=node), *replies)

    assert set(one_sided([entering("node-0"), entering("node-1")])) == set()
    routed = one_sided([entering("node-0", "one"), entering("node-0", "two")])
    assert {machine for machine, _ in routed} == {"one", "two"}


@pytest.mark.parametrize(
    ("probes", "is_certain"),
    [
        pytest.param([passed(A)], False, id="no-failure"),
        pytest.param([passed(A), probed(A, "refused", answered=True)], True, id="rejected"),
        pytest.param([lost(A, by_rule="-j DROP")], True, id="rule"),
        pytest.param([passed(B), lost(A, by_rule=RATE_LIMIT)], True, id="rule-on-untried-path"),
        pytest.param([passed(A), lost(A, by_rule=RATE_LIMIT)], False, id="rule-on-working-path"),
        pytest.param([passed(A), lost(A, by_rule="-p tcp --sport 9 -j DROP")], True, id="sport"),
        pytest.param(
            [lost(A, by_rule="-m statistic --mode random --probability 0.5 -j DROP")],
            False,
            id="random-rule",
        ),
        pytest.param([lost(A, step("rule", rule=rule(text="-j ACCEPT")))], False, id="other-rule"),
        pytest.param([lost(A, step(), by_rule="-j DROP")], True, id="rule-after-other-steps"),
        pytest.param([lost(A)] * (CONFIRMATIONS - 1), False, id="too-few-losses"),
        pytest.param([passed(B), *[lost(A)] * CONFIRMATIONS], True, id="enough-losses"),
        pytest.param([passed(A), *[lost(A)] * CONFIRMATIONS], False, id="lossy-path"),
    ],
)
def test_a_failure_is_certain_after_a_rejection_a_rule_or_enough_losses_without_a_success(
    probes: list[Probed], is_certain: bool
) -> None:
    assert is_failure_certain(probes) is is_certain


def test_a_probe_that_was_lost_before_a_later_choice_of_a_working_path_is_a_random_loss() -> None:
    working = passed(A, hop("tor", "spine-0"), hop("spine-0", "tor-1"))
    assert is_failure_certain([working, *[lost(A, hop("tor", "spine-0"))] * 20]) is False


def test_losses_on_different_paths_confirm_a_link_that_they_share_unless_it_has_worked() -> None:
    losses = []
    for number in range(CONFIRMATIONS):
        losses.append(lost(A, hop("tor", f"spine-{number}"), hop("far", "last")))
    assert is_failure_certain([passed(A), *losses]) is True
    assert is_failure_certain([passed(A), *losses[1:]]) is False
    assert is_failure_certain([passed(A, hop("far", "last")), *losses]) is False


def test_a_combination_of_working_links_can_fail_persistently() -> None:
    working = [passed(A, hop("tor", "left")), passed(B, hop("tor", "right"))]
    loss = lost(A, hop("tor", "right"))
    assert is_failure_certain([*working, *[loss] * CONFIRMATIONS]) is True
    assert is_failure_certain([*working, *[loss] * (CONFIRMATIONS - 1)]) is False


def test_an_unconfirmed_failure_doubles_the_probes() -> None:
    assert further_probes([lost(A)], 1, is_decided=False) == LOSS_PROBES
    assert further_probes([lost(A), *[passed(B)] * 29], 2, is_decided=False) == 30
    assert further_probes([lost(A)], 1, is_decided=True) == 0
    assert further_probes([lost(A), passed(A)], 1, is_decided=False) == 0


def test_probing_continues_until_each_endpoint_was_tried_or_one_is_evidently_fixed() -> None:
    def needed(*probes: Probed) -> int:
        return further_probes(probes, 2, is_decided=False)

    assert needed(passed(A)) == MIN_ROUND
    assert needed(passed(A), passed(B)) == 0
    # Only traced probes show a choice of a route, so only those are doubled.
    assert needed(*[passed(A)] * 6, probed(A, "ok")) == 6
    # 2 * (ln 2 + 9) is 19.4.
    assert needed(*[passed(A)] * 19) == 19
    assert needed(*[passed(A)] * 20) == 0


def test_after_a_failure_untried_endpoints_are_sought_but_untried_next_hops_are_not() -> None:
    left, right = (passed(CLUSTER_IP, hop("tor", via)) for via in ("left", "right"))
    assert further_probes([left], 1, is_decided=False) == MIN_ROUND
    assert further_probes([left, right], 5, is_decided=False) == 0
    assert further_probes([left], 1, is_decided=True) == 0
    assert further_probes([left, passed(A)], 2, is_decided=True) == MIN_ROUND


def test_only_a_chooser_that_the_probes_met_has_an_untried_alternative() -> None:
    left, right = (passed(CLUSTER_IP, hop("tor", via)) for via in ("left", "right"))
    known = set(links_of([left, right]))
    assert has_untried_alternative([left], known)
    assert not has_untried_alternative([left, right], known)
    assert not has_untried_alternative([passed(CLUSTER_IP)], known)


def test_a_summary_has_a_working_and_a_failing_probe_of_each_endpoint() -> None:
    random_loss = lost(A)
    refused = probed(B, "refused", answered=True)
    probes = [random_loss, passed(A), lost(B), refused, passed(A, step("deliver"))]
    assert summarize([probes]) == Summary(
        [passed(A), refused], sent=3, lost=[random_loss], share=0.4
    )


def test_the_share_of_each_address_is_weighted_by_its_endpoints() -> None:
    summary = summarize([[passed(A), passed(B), passed("10.244.1.3")], [lost(A), lost(A, step())]])
    assert (summary.sent, summary.share) == (3, 0.25)
    assert summary.probes[-1] == lost(A)


def test_a_late_reply_is_a_loss_only_if_a_drop_explains_it() -> None:
    fastest_s = 0.25
    limit_s = fastest_s + RETRANSMITTED_S
    retransmitted = passed(A, step("drop"), round_trip_s=limit_s + 0.01)
    first = passed(A, step("neigh"), round_trip_s=0.5)
    probes = [
        retransmitted,
        first,
        passed(A, round_trip_s=fastest_s),
        passed(A, step("drop")),
        passed(A, step("drop"), round_trip_s=limit_s),
        passed(A, round_trip_s=5.0),
        probed(A, "timeout"),
    ]
    example = passed(A, step("neigh"), round_trip_s=fastest_s)
    assert summarize([probes]) == Summary([example], sent=7, lost=[retransmitted], share=0.0)


def test_a_probe_without_a_round_trip_time_does_not_get_that_of_another() -> None:
    assert summarize([[passed(A), passed(A, round_trip_s=0.1)]]).probes == [passed(A)]


def test_a_probe_that_was_lost_before_it_had_an_endpoint_is_a_random_loss() -> None:
    early = probed(CLUSTER_IP, "timeout")
    assert summarize([[early, passed(A)]]) == Summary([passed(A)], sent=2, lost=[early], share=0.0)
