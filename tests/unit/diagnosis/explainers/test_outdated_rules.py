"""When a failed connection is blamed on a daemon that does not update a node's rules."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.explainers.outdated_rules import (
    explain_outdated,
    explain_outdated_policy,
)
from tests.support.diagnosis.evidence import Fields, daemon_fault, mismatch, route, service
from tests.support.diagnosis.policies import WEAVE, dropped, policy
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    OUTSIDE_CLIENT,
    POD_CLIENT,
    attempt,
    client_pod,
    cluster_with,
    kind_of,
    probe,
    rule,
    slice_of,
    step,
    web_pod,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Exchange
    from podwire.diagnosis.core.model.evidence import Evidence

WEB_IP = "10.244.1.1"
ROUTED = step("route", route=route("0.0.0.0/0"))
NO_RULE = "node-0 has no rule for Service web that forwards to an endpoint"


def with_state(evidence: Evidence, node: str, **state: Any) -> Evidence:
    return evidence.with_facts(nodes={**evidence.nodes, node: {**evidence.nodes[node], **state}})


def without_kube_proxy(*endpoints: Fields, **state: Any) -> Evidence:
    """Return a cluster whose Service "web" has these endpoints, and node-0 no kube-proxy."""
    evidence = cluster_with(service("web"), slice_of(*endpoints))
    return with_state(evidence, "node-0", daemon_faults=[daemon_fault("kube-proxy")], **state)


def symptom(*exchanges: Exchange, evidence: Evidence | None = None, **fields: Any) -> str | None:
    evidence = evidence or without_kube_proxy(web_pod(2), web_pod(1))
    result = explain_outdated(attempt(*exchanges, **fields), evidence)
    if result is None:
        return None
    assert (result.kind, result.node) == ("daemon-stopped", "node-0")
    assert result.effects[-1] == result.consequence
    return result.consequence


def test_a_connection_to_a_former_endpoint_is_blamed_on_kube_proxy() -> None:
    stale = probe(to=("10.244.1.9", 80))
    others = replace(stale, result="ok"), probe(CLUSTER_IP, 81), probe(to=(WEB_IP, 80))
    assert symptom(*others) is None
    assert (
        symptom(*others, stale)
        == "node-0 still sends Service web to 10.244.1.9:80, a former endpoint"
    )
    assert (
        symptom(probe(to=(WEB_IP, 81)))
        == f"node-0 still sends Service web to {WEB_IP}:81, a former endpoint"
    )


def test_kube_proxy_is_not_blamed_if_it_runs_was_not_reached_or_has_no_endpoint_to_use() -> None:
    stale = probe(to=("10.244.1.9", 80))
    assert symptom(stale, evidence=cluster_with(service("web"), slice_of(web_pod()))) is None
    assert symptom(stale, client=OUTSIDE_CLIENT) is None
    assert symptom(stale, evidence=without_kube_proxy()) is None


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ([step(), ROUTED], NO_RULE),
        ([step("drop", reason="no_socket")], NO_RULE),
        ([step("rule", rule=rule("user")), ROUTED, step("drop")], NO_RULE),
        ([step(), step("drop", rule=rule("kube-proxy"))], NO_RULE),
        ([ROUTED, step("drop", rule=rule("user"))], None),
        ([step("rule", rule=rule("kube-proxy"))], None),
        (
            [
                ROUTED | {"node": "node-1"},
                ROUTED | {"netns": "cni-client"},
                ROUTED | {"direction": "reply"},
            ],
            None,
        ),
    ],
)
def test_an_untranslated_packet_lacks_a_rule_if_the_node_passed_it_or_kube_proxy_rejected_it(
    steps: list[Fields], expected: str | None
) -> None:
    assert symptom(probe(CLUSTER_IP, 80, "timeout", *steps)) == expected


def test_a_lost_reply_of_a_current_endpoint_is_blamed_on_missing_rules_of_kube_proxy() -> None:
    def result(*daemons: str, direction: str = "reply") -> str | None:
        missing = [mismatch("rules", "KUBE-POSTROUTING", daemon=daemon) for daemon in daemons]
        exchange = probe(
            CLUSTER_IP, 80, "timeout", step(), step(direction=direction), to=(WEB_IP, 80)
        )
        return symptom(exchange, evidence=without_kube_proxy(web_pod(), mismatches=missing))

    assert (
        result("flannel", "kube-proxy")
        == "node-0 lacks the rules that make the replies of Service web return"
    )
    assert result("flannel") is None
    assert result("kube-proxy", direction="request") is None


def test_nothing_is_known_about_the_rules_of_a_node_that_has_not_responded() -> None:
    exchange = probe(CLUSTER_IP, 80, "timeout", step(direction="reply"), to=(WEB_IP, 80))
    assert symptom(exchange, client=POD_CLIENT._replace(node="node-7")) is None


def policy_cause(
    *exchanges: Exchange,
    policies: tuple[Fields, ...] = (),
    node: str = "node-1",
    network: str = "weave",
    **state: Any,
) -> Any:
    """Explain probes in a cluster where a node has this state, by default without weave-npc."""
    evidence = cluster_with(client_pod(), web_pod(), *policies, **WEAVE | {"network": network})
    evidence = with_state(evidence, node, **state or {"daemon_faults": [daemon_fault("weave-npc")]})
    return explain_outdated_policy(attempt(*exchanges), evidence)


def test_a_drop_that_the_policies_allow_is_blamed_on_the_nodes_policy_controller() -> None:
    others = (
        dropped(purpose="lookup"),
        replace(dropped(), result="ok"),
        probe(WEB_IP, 80, "timeout", step("drop", "node-1", rule=rule("user"))),
    )
    assert policy_cause(*others) is None
    result = policy_cause(*others, dropped("ingress", step()))
    assert (result.kind, result.node) == ("daemon-stopped", "node-1")
    assert (
        result.consequence == result.effects[-1] == "node-1 drops packets that the policies allow"
    )
    assert policy_cause(dropped(), policies=(policy(),)) is None
    assert policy_cause(dropped(), node="node-0") is None
    assert policy_cause(dropped(), daemon_faults=[daemon_fault("kube-proxy")]) is None


def test_a_drop_by_another_rule_of_a_daemon_is_blamed_on_changed_rules() -> None:
    drop = probe(WEB_IP, 80, "timeout", step("drop", "node-1", rule=rule()))
    changed = [mismatch("rules", "WEAVE-NPC", daemon="weave")]
    assert kind_of(policy_cause(drop, policies=(policy(),), mismatches=changed)) == "rules-mismatch"
    assert policy_cause(drop, network="", mismatches=changed) is None
