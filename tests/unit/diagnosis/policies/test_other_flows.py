"""The other connections that decide whether a drop is intended, and what an undo takes away."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.model.attempt import Client
from podwire.diagnosis.core.policies.drops import explain_drop, is_intended
from podwire.diagnosis.core.policies.evaluation import end_at
from podwire.diagnosis.core.policies.needs import denied_dns_queries, why_needed
from podwire.diagnosis.core.policies.side_effects import check_side_effects
from tests.support.diagnosis.dns import dns_cluster
from tests.support.diagnosis.edits import edited, with_field
from tests.support.diagnosis.evidence import (
    POD_CIDR,
    Fields,
    api_object,
    endpoint_slice,
    listener,
    pod,
    service,
)
from tests.support.diagnosis.policies import WEAVE, block, calico_policy, dropped, pods, policy
from tests.support.diagnosis.servers import ADMIN_IP, WEB_IP, site
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    NODE_0_IP,
    POD_CLIENT,
    about,
    attempt,
    client_pod,
    step,
    web_pod,
    workload,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence

CLIENT, OTHER = client_pod(), pod("other", ip="10.244.0.33")
WITH_ROLE = client_pod(labels={"app": "client", "role": "shop"})
BY_ROLE = policy(ingress=[{"from": [pods(role="shop")]}])


def scene(*objects: Fields, drops: Any = (), **fields: Any) -> Evidence:
    """Return a cluster whose nodes have dropped packets, by default from client to web-1."""
    ends = {"source": POD_CLIENT.ip, "destination": WEB_IP, "port": 80, "protocol": "tcp"}
    default = {**ends, "detail": dropped().steps[0]["detail"], "is_reply": False, "last": -1.0}
    history = {"now": 0.0, "drops": [default | each for each in drops]}
    state = {"enforces_policies": True, "history": history}
    defaults = {
        "network": "weave",
        "listening": {"web-1": [80, listener(53, "udp")], "other": [80]},
    }
    return site(CLIENT, OTHER, *objects, node_state=state, **defaults | fields)


def admitting(app: str, *ports: Fields) -> Fields:
    return policy(ingress=[{"from": [pods(app=app)], "ports": [*ports]}])


def test_an_edited_policy_keeps_its_explanation_after_the_change() -> None:
    today = admitting("nobody")
    plain = explain_drop(attempt(dropped()), scene(today))
    found = explain_drop(attempt(dropped()), edited(scene(admitting("client")), today))
    assert found.problem.endswith('changed from "client" to "nobody"')
    assert found.consequence == plain.cause


@pytest.mark.parametrize("former", [web_pod(labels={"app": "old"}), web_pod(labels={})])
def test_no_undo_takes_the_server_out_of_the_service_that_the_client_uses(former: Fields) -> None:
    evidence = edited(scene(policy(), former), web_pod())
    assert "takes pods out of Service web" in explain_drop(attempt(dropped()), evidence).remedy
    by_service = explain_drop(attempt(dropped(sent_to=(CLUSTER_IP, 80))), evidence)
    assert by_service.subject == about("NetworkPolicy/guard")


def test_no_undo_only_moves_the_denial_to_the_other_end() -> None:
    def blamed(selector: Fields) -> str:
        before = scene(WITH_ROLE, BY_ROLE, policy("sealed", egress=[], **selector))
        return explain_drop(attempt(dropped()), edited(before, CLIENT)).subject.name

    assert blamed(pods(role="shop")) == "guard"
    assert blamed(pods(app="client")) == "client"


def test_a_server_that_has_left_the_allowing_policy_names_that_one() -> None:
    front = web_pod(labels={"app": "web", "tier": "front"})
    before = scene(front, policy("deny"), policy("allow", ingress=[{}], **pods(tier="front")))
    found = explain_drop(attempt(dropped()), edited(before, web_pod()))
    assert (
        found.consequence == "NetworkPolicy allow no longer allows TCP port 80 from client to web-1"
    )


def test_an_undo_is_checked_on_the_open_ports_that_the_policy_mentions() -> None:
    ports = {"port": 80}, {"port": 22}, {"port": 53, "protocol": "UDP"}
    evidence = edited(scene(admitting("client", *ports)), admitting("other", *ports))
    remedy = explain_drop(attempt(dropped()), evidence).remedy
    assert "blocks TCP port 80 from other to web-1 and DNS queries from other" in remedy


def test_a_network_set_of_calico_is_restored() -> None:
    def office(address: str) -> Fields:
        kind, spec = "GlobalNetworkSet.crd.projectcalico.org", {"nets": [f"{address}/32"]}
        return api_object(kind, "office", "", labels={"set": "office"}, spec=spec)

    rule = {"action": "Allow", "protocol": "TCP", "source": {"selector": "set == 'office'"}}
    guard = calico_policy("guard", rule, rule | {"protocol": "UDP", "destination": {"ports": [53]}})
    before = scene(guard, office(POD_CLIENT.ip), network="calico")
    found = explain_drop(attempt(dropped(network="calico")), edited(before, office("10.244.0.33")))
    assert found.subject.name == "office"
    assert "also blocks TCP port 80 from other to web-1 and DNS queries from other" in found.remedy


def test_one_change_has_one_finding_about_its_latest_drop() -> None:
    unrelated = {"is_reply": True}, {"source": ""}, {"source": ADMIN_IP, "last": 0.0}
    drops = *unrelated, {"port": 81, "last": -2.0}, {"last": -1.0}, {"last": -500.0}
    (found,) = check_side_effects(edited(scene(WITH_ROLE, BY_ROLE, drops=drops), CLIENT))
    assert found.effects == ("Nodes have recently dropped TCP port 80 from client to web-1.",)


@pytest.mark.parametrize("direction", ["ingress", "egress"])
@pytest.mark.parametrize(
    ("ports", "is_note"),
    [
        ([{"port": 81}], True),
        ([{"port": 81}, {"port": 80}], False),
        ([{"port": 79, "endPort": 90}], False),
        ([{"port": 81, "endPort": 81}], True),
        ([{"port": "http"}], False),
        ([], False),
    ],
)
def test_a_lost_label_is_only_a_note_if_no_client_can_have_used_the_port(
    direction: str, ports: list[Fields], is_note: bool
) -> None:
    server = web_pod(ports=[{"name": "http", "containerPort": 80}])
    app, key, peer = ("web", "from", CLIENT) if direction == "ingress" else ("client", "to", server)
    guard = policy(app=app, **{direction: [{key: [pods(role="shop")], "ports": ports}]})
    before = scene(server, guard, with_field(peer, "metadata.labels.role", "shop"))
    assert [each.is_note for each in check_side_effects(edited(before, peer))] == [is_note]


def test_a_peer_without_pods_matters_only_in_a_policy_that_is_in_effect() -> None:
    idle = policy("idle", "db", ingress=BY_ROLE["spec"]["ingress"])
    assert [each.subject.name for each in check_side_effects(scene(idle, BY_ROLE))] == ["guard"]
    assert not list(check_side_effects(site(BY_ROLE)))
    assert not list(check_side_effects(scene(BY_ROLE, workload(labels={"role": "shop"}))))


def test_a_rule_for_all_external_addresses_is_not_meant_for_nodes_until_one_connects() -> None:
    def is_meant(peer: Fields, *drops: Fields) -> bool:
        lost = dropped("ingress", step("snat"), source="10.244.0.1")
        traced = attempt(lost, client=Client("node-0", "node-0", NODE_0_IP))
        return is_intended(traced, scene(policy(ingress=[{"from": [peer]}]), drops=drops))

    outside = {"ipBlock": {"cidr": "0.0.0.0/0", "except": [POD_CIDR]}}
    assert is_meant(outside, {"source": ADMIN_IP}, {"source": NODE_0_IP, "port": 81})
    assert not is_meant(outside, {"source": NODE_0_IP})
    assert not is_meant(block(f"{NODE_0_IP}/32"))


@pytest.mark.parametrize(
    ("address", "needs_dns"), [(WEB_IP, True), (POD_CLIENT.ip, False), ("192.0.2.1", False)]
)
def test_a_pod_needs_dns_if_it_may_reach_another_pod_of_a_service(
    address: str, needs_dns: bool
) -> None:
    guard = policy(app="client", egress=[{"to": [block(f"{address}/32")]}])
    listing = endpoint_slice("web", [{"addresses": [address]}])
    evidence = dns_cluster(CLIENT, web_pod(), service("web"), listing, guard, **WEAVE)
    (query,) = denied_dns_queries(end_at(POD_CLIENT.ip, 0, evidence), evidence)
    assert bool(why_needed(query, evidence)) == needs_dns
