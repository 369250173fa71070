"""Which change of the journal is blamed for a policy's drop, and when its undo is offered."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.policies.drops import explain_drop
from podwire.diagnosis.core.policies.side_effects import RECENT_S, check_side_effects
from tests.support.diagnosis.dns import dns_cluster
from tests.support.diagnosis.evidence import Fields, pod, service
from tests.support.diagnosis.journal import AGE_S, journal
from tests.support.diagnosis.policies import (
    CALICO,
    WEAVE,
    block,
    calico_policy,
    dropped,
    pods,
    policy,
)
from tests.support.diagnosis.services import (
    NODE_0_IP,
    POD_CLIENT,
    attempt,
    client_pod,
    cluster_with,
    web_pod,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding

DENY_ALL = policy("deny-all", "")
CLIENT = client_pod()
WITH_ROLE = client_pod(labels={"app": "client", "role": "shop"})
OTHER = pod("other", ip="10.244.0.33", node="node-0", labels={"app": "other"})


def allow(*peers: Fields, ports: tuple[int, ...] = (80,), name: str = "allow") -> Fields:
    rule = {"from": list(peers), "ports": [{"port": port} for port in ports]}
    return policy(name, ingress=[rule])


BY_ROLE = allow(pods(role="shop"))
BY_APP = allow(pods(app="client"))


def cluster(
    objects: list[Fields], *writes: Any, drop_age_s: float | None = None, **drop: Any
) -> Evidence:
    """Return a cluster behind a default-deny policy, whose nodes may have dropped a packet."""
    drops = []
    if drop_age_s is not None:
        (step,) = dropped().steps
        ends = {"source": POD_CLIENT.ip, "destination": "10.244.1.1", "port": 80, "protocol": "tcp"}
        drops = [{**ends, "detail": step["detail"], "is_reply": False, "last": -drop_age_s, **drop}]
    state = {"enforces_policies": True, "history": {"now": 0.0, "drops": drops}}
    fields = WEAVE | {"node_state": state} | journal((None, DENY_ALL), *writes)
    return cluster_with(web_pod(), OTHER, DENY_ALL, *objects, listening={"web-1": [80]}, **fields)


def why(objects: list[Fields], *writes: Any) -> Finding:
    finding = explain_drop(attempt(dropped()), cluster(objects, *writes))
    assert finding is not None
    return finding


def test_a_lost_label_is_restored_and_a_later_label_stays() -> None:
    later = client_pod(labels={"app": "client", "seen": "yes"})
    finding = why([later, BY_ROLE], (WITH_ROLE, CLIENT), (CLIENT, later))
    assert finding.cause.startswith("In Pod client, metadata.labels.role was removed")
    assert finding.remedy.endswith("undo that change: kubectl label pod/client role=shop")
    assert finding.subject == ("Pod", "client", "default")


def test_a_deleted_policy_is_the_cause_and_not_the_default_deny() -> None:
    finding = why([CLIENT], (BY_APP, None))
    assert finding.cause == (
        "NetworkPolicy allow was deleted, so no policy allows TCP port 80 from client to web-1 "
        "any more"
    )
    assert "create the NetworkPolicy again: " in finding.remedy
    assert finding.remedy.endswith("| kubectl create -f -")


def test_the_newest_of_two_deciding_changes_is_the_cause() -> None:
    second = allow(pods(app="client"), name="second")
    assert "second was deleted" in why([CLIENT], (BY_APP, None), (second, None)).cause


@pytest.mark.parametrize("writes", [[], [(BY_APP, None), (None, CLIENT)]])
def test_a_new_policy_or_a_client_that_never_worked_is_only_admitted(writes: Any) -> None:
    finding = why([CLIENT], *writes)
    assert finding.cause.startswith("NetworkPolicy deny-all isolates")
    assert "admit only this traffic" in finding.remedy


def test_an_edit_that_has_also_blocked_another_client_is_undone_whole() -> None:
    both = allow(pods(app="client"), pods(app="other"))
    neither = allow(pods(app="clint"), pods(app="othr"))
    remedy = why([CLIENT, neither], (both, neither)).remedy
    assert '"client"' in remedy
    assert '"other"' in remedy


def test_a_harmless_part_of_an_edit_stays() -> None:
    edited = policy("allow", ingress=allow(pods(app="clint"))["spec"]["ingress"])
    edited["metadata"]["labels"] = {"owner": "me"}
    assert "owner" not in why([CLIENT, edited], (BY_APP, edited)).remedy


def test_a_partial_undo_that_would_open_a_new_port_is_not_offered() -> None:
    edited = allow(pods(app="nobody"), ports=(80, 22))
    finding = why([CLIENT, edited], (BY_APP, edited))
    assert 'ports[1] was added: {"port": 22}' in finding.cause


def test_an_undo_that_a_later_change_would_widen_is_not_offered() -> None:
    admin = allow(pods(role="shop"), ports=(22,), name="admin")
    finding = why([CLIENT, BY_ROLE, admin], (WITH_ROLE, CLIENT), (None, admin))
    assert "role was removed" in finding.cause
    assert "admit only this traffic" in finding.remedy


def test_the_remedy_lists_what_it_takes_away() -> None:
    edited = allow(pods(app="other"))
    remedy = why([CLIENT, edited], (BY_APP, edited)).remedy
    assert ", which also blocks TCP port 80 from other to web-1: " in remedy

    moved = client_pod(labels={"app": "client", "role": "api"})
    api = service("api", selector={"role": "api"})
    remedy = why([moved, BY_ROLE, api], (WITH_ROLE, moved)).remedy
    assert ", which also takes pods out of Service api: " in remedy


def reported(objects: list[Fields], *writes: Any, **drop: Any) -> list[tuple[str, bool]]:
    """Return the subject of each finding, and whether it is a note."""
    findings = check_side_effects(cluster(objects, *writes, **drop))
    return [(finding.subject.name, finding.is_note) for finding in findings]


def test_a_deleted_policy_is_a_finding_only_after_a_recent_drop() -> None:
    assert reported([CLIENT], (BY_APP, None), drop_age_s=AGE_S) == [("allow", False)]
    assert reported([CLIENT], (BY_APP, None)) == []
    assert reported([CLIENT], (BY_APP, None), drop_age_s=AGE_S + 1) == []
    assert reported([CLIENT], (BY_APP, None), drop_age_s=1, is_reply=True) == []
    assert reported([CLIENT], (BY_APP, None), drop_age_s=1, detail="no route") == []
    # A new policy is meant to block.
    assert reported([CLIENT], drop_age_s=1) == []


@pytest.mark.parametrize(("age_s", "count"), [(RECENT_S, 1), (RECENT_S + 1, 0)])
def test_a_client_that_has_stopped_trying_is_forgotten(age_s: float, count: int) -> None:
    evidence = cluster([CLIENT], (BY_APP, None), drop_age_s=age_s)
    evidence = evidence.with_facts(journal_time=evidence.journal_time + 2 * RECENT_S)
    assert len(list(check_side_effects(evidence))) == count


def test_an_edit_is_a_note_unless_it_leaves_a_peer_without_pods() -> None:
    narrowed, typo = allow(pods(app="other")), allow(pods(app="clint"))
    assert reported([CLIENT, narrowed], (BY_APP, narrowed), drop_age_s=1) == [("allow", True)]
    assert reported([CLIENT, typo], (BY_APP, typo), drop_age_s=1) == [("allow", False)]


def test_a_peer_without_pods_is_a_note_unless_a_lost_label_blocks_its_pod() -> None:
    (note,) = check_side_effects(cluster([CLIENT, BY_ROLE]))
    assert (note.kind, note.is_note) == ("policy-peer-unmatched", True)
    assert "ingress from pods with role=shop in namespace default" in note.cause
    assert reported([WITH_ROLE, BY_ROLE]) == []
    assert reported([CLIENT, BY_ROLE], (WITH_ROLE, CLIENT)) == [("client", False)]
    assert reported([CLIENT, BY_ROLE], (WITH_ROLE, CLIENT), drop_age_s=1) == [("client", False)]
    still_allowed = allow(pods(app="client"), name="second")
    assert reported([CLIENT, BY_ROLE, still_allowed], (WITH_ROLE, CLIENT)) == [("allow", True)]


def test_a_flow_that_is_allowed_again_is_not_reported() -> None:
    second = allow(pods(app="client"), name="second")
    assert reported([CLIENT, second], (None, second), (BY_APP, None), drop_age_s=1) == []


def test_only_selectors_can_be_unmatched_and_those_of_namespaces_count() -> None:
    assert reported([CLIENT, allow(block("192.0.2.0/24"))]) == []
    anywhere = pods(app="client") | {"namespaceSelector": {}}
    in_team = pods(app="client") | {"namespaceSelector": {"matchLabels": {"team": "shop"}}}
    assert reported([CLIENT, allow(anywhere)]) == []
    assert reported([CLIENT, allow(in_team)]) == [("allow", True)]


def test_a_label_that_the_peer_never_matched_is_passed_over() -> None:
    later = client_pod(labels={"app": "client", "seen": "yes"})
    assert reported([later, BY_ROLE], (WITH_ROLE, CLIENT), (CLIENT, later)) == [("client", False)]


def test_traffic_that_a_later_policy_admits_does_not_count_as_opened() -> None:
    later = allow(pods(app="other"), name="later")
    remedy = why([CLIENT, BY_ROLE, later], (WITH_ROLE, CLIENT), (None, later)).remedy
    assert "undo that change: " in remedy


@pytest.mark.parametrize(("selector", "is_deleted"), [("all()", True), ("app == 'web'", False)])
def test_a_policy_that_only_logs_is_deleted_if_it_blocks_dns(
    selector: str, is_deleted: bool
) -> None:
    audit = calico_policy("audit", {"action": "Log"}, selector=selector)
    evidence = dns_cluster(CLIENT, web_pod(), audit, **CALICO | journal((None, audit)))
    finding = explain_drop(attempt(dropped(network="calico")), evidence)
    assert finding is not None
    assert "the action Log allows nothing" in finding.cause
    assert ("kubectl delete" in finding.remedy) == is_deleted


def test_a_move_into_the_nodes_network_is_the_cause_unless_the_policy_is_newer() -> None:
    moved = pod("client", ip=NODE_0_IP, spec={"hostNetwork": True})

    def cause(client: Any, *writes: Any) -> str:
        evidence = cluster([moved, BY_APP], *writes)
        finding = explain_drop(attempt(dropped(source=NODE_0_IP), client=client), evidence)
        assert finding is not None
        return finding.cause

    of_pod = POD_CLIENT._replace(ip=NODE_0_IP)
    of_node = of_pod._replace(pod="")
    assert "hostNetwork was added" in cause(of_pod, (CLIENT, moved))
    assert "hostNetwork was added" in cause(of_node._replace(is_proxy=True), (CLIENT, moved))
    assert "hostNetwork" not in cause(of_node, (CLIENT, moved))
    with_nodes = allow(pods(app="client"), block(f"{NODE_0_IP}/32"))
    assert "hostNetwork" not in cause(of_pod, (CLIENT, moved), (with_nodes, BY_APP))
