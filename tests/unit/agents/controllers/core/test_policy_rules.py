"""Disruption budgets, quotas, aggregated roles and certificate requests."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.controllers.certificatesigningrequest import core as certificates
from podwire.agents.controllers.clusterroleaggregation.core import plan_rules
from podwire.agents.controllers.disruption.core import controllers_of, failed_status, plan_budget
from podwire.agents.controllers.resourcequota.core import plan_status
from podwire.agents.controllers.shared.core.actions import Plan
from tests.support.cluster.controller_values import (
    NOW,
    Object,
    condition,
    controller_reference,
    names,
    obj,
    pod,
    stamp,
)

NUMBERS = ("expectedPods", "desiredHealthy", "currentHealthy", "disruptionsAllowed")
KUBELET = certificates.Requested("system:node:n1", ("system:nodes",))


@pytest.mark.parametrize(
    ("spec", "scale", "expected"),
    [
        ({"minAvailable": 1}, 9, (4, 1, 2, 1)),
        ({"minAvailable": "10%"}, 9, (9, 1, 2, 1)),
        ({"maxUnavailable": "10%"}, 9, (9, 8, 2, 0)),
        ({"maxUnavailable": 5}, 1, (1, 0, 2, 2)),
        ({"maxUnavailable": 5}, 0, (0, 0, 2, 0)),
    ],
)
def test_a_budget_allows_the_healthy_pods_beyond_the_desired_ones(
    spec: Object, scale: int, expected: tuple[int, ...]
) -> None:
    pods = [pod("a"), pod("b"), pod("c", ready=False), pod("d", deleting=True)]
    status = plan_budget(obj(spec=spec), pods, scale, NOW).status
    assert tuple(status[field] for field in NUMBERS) == expected
    assert (status["observedGeneration"], "disruptedPods" in status) == (0, False)


def test_an_evicted_pod_is_unhealthy_for_two_minutes_or_until_it_is_deleted() -> None:
    evicted = {"leaving": stamp(-1), "recent": stamp(-119), "overdue": stamp(-120), "gone": stamp()}
    known = {"disruptedPods": evicted, "conditions": [condition("DisruptionAllowed")]}
    pods = [pod("untouched"), pod("leaving", deleting=True), pod("recent"), pod("overdue")]
    plan = plan_budget(obj(spec={"minAvailable": 1}, status=known), pods, 0, NOW)
    assert plan.status["disruptedPods"] == {"recent": stamp(-119)}
    assert (plan.status["currentHealthy"], plan.again_s) == (2, 1)
    assert names(plan.not_deleted) == ["overdue"]
    assert plan.status["conditions"][0]["lastTransitionTime"] == stamp(-500)


def test_a_budget_that_cannot_be_counted_allows_nothing() -> None:
    status = failed_status(obj(status={"currentHealthy": 3, "disruptionsAllowed": 2}), "why", NOW)
    assert [status[field] for field in (*NUMBERS, "observedGeneration")] == [0, 0, 3, 0, 0]
    assert [each["reason"] for each in status["conditions"]] == ["SyncFailed"]
    assert failed_status(obj(), "why", NOW)["disruptionsAllowed"] == 0


def test_the_controllers_of_pods_are_listed_once() -> None:
    owned = pod(ownerReferences=[controller_reference()])
    assert controllers_of([pod(), owned, owned]) == {"uid-web": controller_reference()}


def test_a_quota_is_written_if_its_limits_or_its_use_differ() -> None:
    spec, status = {"hard": {"pods": "5"}}, {"hard": {"pods": "5"}, "used": {"pods": "0"}}
    assert plan_status(obj(spec=spec, status=status), [], NOW) == Plan()
    assert plan_status(obj(), [], NOW) == Plan()
    assert plan_status(obj(spec=spec, deleting=True), [], NOW) == Plan()
    [patch] = plan_status(obj(spec=spec, status=status | {"used": None}), [], NOW).actions
    assert patch.body == {"status": status}


def test_an_aggregated_role_takes_no_rules_from_itself_or_from_unselected_roles() -> None:
    labels = {"aggregate": "true"}
    aggregation = {"clusterRoleSelectors": [None, {"matchLabels": labels}]}
    role = obj("all", labels=labels) | {"aggregationRule": aggregation, "rules": [{"old": 1}]}
    roles = [
        role,
        obj("a", labels=labels) | {"rules": [{"a": 1}]},
        obj("b") | {"rules": [{"b": 1}]},
    ]
    assert [each.body for each in plan_rules(role, roles).actions] == [{"rules": [{"a": 1}]}]
    assert plan_rules(role | {"rules": [{"a": 1}]}, roles) == Plan()
    assert plan_rules(roles[1], roles) == plan_rules(None, roles) == Plan()


def request(signer: str, *types: str, certificate: str = "", **spec: Any) -> Object:
    conditions = [condition(type_, lastUpdateTime=stamp()) for type_ in types]
    status = {"conditions": conditions, "certificate": certificate} if types else None
    usages = ["digital signature", "client auth"]
    return obj(spec={"signerName": signer, "usages": usages, **spec}, status=status)


def test_a_request_is_signed_once_and_only_if_nothing_but_an_approval_is_recorded() -> None:
    signer = certificates.CLIENT
    assert certificates.is_to_sign(request(signer, "Approved"))
    for other in (
        request(signer),
        request(signer, "Approved", "Denied"),
        request(signer, "Approved", "Failed"),
        request(signer, "Approved", certificate="pem"),
        request("example.com/signer", "Approved"),
    ):
        assert not certificates.is_to_sign(other)


def test_only_a_valid_undecided_request_of_a_kubelet_for_itself_is_approved() -> None:
    signer, username = certificates.KUBELET_CLIENT, KUBELET.common_name
    assert certificates.is_self_request(request(signer, username=username), KUBELET)
    for other in (
        request(certificates.CLIENT, username=username),
        request(signer, username="system:node:n2"),
        request(signer, "Denied", username=username),
        request(signer, username=username, usages=None),
    ):
        assert not certificates.is_self_request(other, KUBELET)


def test_only_a_serving_certificate_of_a_kubelet_has_names_and_addresses() -> None:
    client = request(certificates.KUBELET_CLIENT)
    usages = ["digital signature", "key encipherment", "server auth"]
    serving = request(certificates.KUBELET_SERVING, usages=usages)
    for subject, fields, message in (
        (serving, {"dns_names": 1}, ""),
        (serving, {"ip_addresses": 1}, ""),
        (serving, {}, "DNS or IP subjectAltName is required"),
        (serving, {"dns_names": 1, "uris": 1}, "URI subjectAltNames are not allowed"),
        (client, {"ip_addresses": 1}, "IP subjectAltNames are not allowed"),
        (client, {"emails": 1}, "Email subjectAltNames are not allowed"),
        (client, {"organizations": ()}, "subject organization is not system:nodes"),
        (client, {"common_name": "n1"}, "subject common name does not begin with system:node:"),
    ):
        assert certificates.complaint(subject, KUBELET._replace(**fields)) == message


def test_a_certificate_is_valid_for_between_ten_minutes_and_a_year() -> None:
    year_s = 365 * 86400
    for requested, granted in ((None, year_s), (1, 600), (601, 601), (year_s + 1, year_s)):
        assert certificates.valid_s(request("any", expirationSeconds=requested)) == granted


def test_a_request_is_kept_for_an_hour_after_its_result_or_else_for_a_day() -> None:
    def kept_until(*types: str, certificate: str = "") -> float:
        return certificates.deleted_at(request("any", *types, certificate=certificate)) - NOW

    assert kept_until() == kept_until("Approved") == -1000 + 86400
    assert kept_until("Approved", certificate="pem") == 3600
    assert kept_until("Denied") == kept_until("Failed") == 3600


def test_a_new_condition_keeps_the_rest_of_the_status() -> None:
    approved = request("any", "Approved", certificate="pem")
    added = condition("Failed", since=0, lastUpdateTime=stamp(), reason="Why", message="text")
    assert certificates.with_condition(approved, "Failed", "Why", "text", NOW) == {
        "certificate": "pem",
        "conditions": [*approved["status"]["conditions"], added],
    }
    assert certificates.with_condition(obj(), "Failed", "Why", "text", NOW) == {
        "conditions": [added]
    }


def test_a_pod_that_requests_only_storage_is_in_the_best_effort_scope() -> None:
    quota = obj(spec={"hard": {"pods": "5"}, "scopes": ["BestEffort"]})
    for resource, used in (("ephemeral-storage", "1"), ("memory", "0")):
        user = pod(spec={"containers": [{"resources": {"requests": {resource: "1Gi"}}}]})
        [patch] = plan_status(quota, [("pods", user)], NOW).actions
        assert patch.body["status"]["used"] == {"pods": used}
