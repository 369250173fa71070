"""Which LoadBalancer Services are explained by MetalLB, and whose rules a packet meets."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from podwire.diagnosis.core.calls.former_owners import with_former_owner
from podwire.diagnosis.core.changes.listing import with_changes
from podwire.diagnosis.core.model.finding import Depth
from podwire.diagnosis.core.services import traffic
from podwire.emulator.kube.changes.records import key_of, settings_of
from podwire.emulator.kube.client.announcements import ANNOUNCEMENT, Announcement
from tests.support.diagnosis.evidence import Fields, api_object, machine, service, topology
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    NODE_1_IP,
    OUTSIDE_CLIENT,
    POD_CLIENT,
    SPEAKERS,
    about,
    attempt,
    balanced_at,
    cluster_with,
    event,
    finding,
    flat,
    kind_of,
    probe,
    routed,
    step,
    unannounced_service,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Client
    from podwire.diagnosis.core.model.finding import Finding


def foreign(name: str = "web", **fields: Any) -> Fields:
    """Return a Service that waits for a load balancer of another class."""
    return service(name, **{"type": "LoadBalancer", "loadBalancerClass": "cloud"} | fields)


def pool(**spec: Any) -> Fields:
    spec = {"addresses": ["172.18.0.240/28"], **spec}
    return api_object("IPAddressPool", "first", "metallb-system", spec=spec)


def test_the_rules_are_those_of_the_addressed_node_the_clients_node_or_the_first_node() -> None:
    def node_for(client: Client, address: str, *path: str) -> str:
        exchange = probe(address, 80, "timeout", *(step(node=name) for name in path))
        evidence = cluster_with(topology=flat(machine("node-0", "router")))
        return traffic.proxy_node(client, exchange, evidence)

    on_node_1 = POD_CLIENT._replace(node="node-1")
    assert node_for(OUTSIDE_CLIENT, NODE_1_IP, "laptop", "node-1") == "node-1"
    assert node_for(on_node_1, NODE_1_IP, "laptop") == ""
    assert node_for(on_node_1, CLUSTER_IP) == "node-1"
    assert node_for(OUTSIDE_CLIENT, CLUSTER_IP, "laptop", "node-0", "gateway", "node-1") == "node-1"
    assert node_for(OUTSIDE_CLIENT, CLUSTER_IP, "laptop", "node-0") == ""


def test_a_service_of_another_class_is_pending() -> None:
    result = traffic.unassigned(foreign(), cluster_with(node_state=SPEAKERS))
    assert result is not None
    assert (result.kind, result.depth) == ("load-balancer-pending", Depth.SERVICE)
    assert (result.subject, result.node) == (about("Service/web"), "")
    assert "loadBalancerClass cloud" in result.cause


def test_only_a_load_balancer_without_any_external_address_is_pending() -> None:
    evidence = cluster_with(node_state=SPEAKERS)
    assert traffic.unassigned(foreign(type="NodePort"), evidence) is None
    assert traffic.unassigned(foreign(externalIPs=["192.0.2.1"]), evidence) is None
    assert traffic.unassigned(foreign(status=balanced_at("192.0.2.1")), evidence) is None


def test_the_settings_come_from_the_first_node_that_responds() -> None:
    all_silent = cluster_with(node_state=SPEAKERS, topology=topology("node-7"))
    assert traffic.unassigned(foreign(), all_silent) is None
    assert traffic.unannounced(unannounced_service(), all_silent) is None
    with_silent_node = topology("node-7", "node-0")
    evidence = cluster_with(node_state=SPEAKERS, topology=with_silent_node)
    assert kind_of(traffic.unassigned(foreign(), evidence)) == "load-balancer-pending"


def test_a_missing_address_is_explained_only_after_metallb_has_rejected_the_service() -> None:
    web = service("web", type="LoadBalancer", loadBalancerIP="192.0.2.1")
    assert traffic.unassigned(web, cluster_with(node_state=SPEAKERS)) is None
    for reason in ("AllocationFailed", "SyncLoadBalancerFailed"):
        evidence = cluster_with(event(web, reason, "not allowed"), node_state=SPEAKERS)
        assert kind_of(traffic.unassigned(web, evidence)) == "load-balancer-pending"


def test_a_fallback_address_is_explained_with_the_pools_and_the_namespaces_labels() -> None:
    web = service(
        "web",
        type="LoadBalancer",
        status=balanced_at("172.18.0.200"),
        metadata={"annotations": {"podwire.dev/fallback-reason": "no pool"}},
    )
    pools = {"IPAddressPool.metallb.io": [pool(autoAssign=False)]}
    evidence = cluster_with(node_state=SPEAKERS)
    assert traffic.unassigned(web, evidence) is None
    result = traffic.unassigned(web, evidence.with_facts(objects=pools))
    assert result is not None
    assert result.kind == "load-balancer-fallback"
    assert "autoAssign" in result.cause


def test_a_pool_that_selects_the_services_namespace_gives_no_reason() -> None:
    web = service("web", type="LoadBalancer", loadBalancerIP="172.18.0.241")
    selecting = pool(serviceAllocation={"namespaceSelectors": [{"matchLabels": {"team": "a"}}]})

    def result(team: str) -> str | None:
        objects = {
            "IPAddressPool.metallb.io": [selecting],
            "Namespace": [api_object("Namespace", "default", "", labels={"team": team})],
            "Event": [event(web, "AllocationFailed", "not allowed")],
        }
        evidence = cluster_with(node_state=SPEAKERS).with_facts(objects=objects)
        return kind_of(traffic.unassigned(web, evidence))

    assert (result("a"), result("b")) == (None, "load-balancer-pending")


def test_an_unannounced_address_is_reported_if_clients_share_the_segment_or_speakers_fail() -> None:
    def kinds(web: Fields, **fields: Any) -> list[str]:
        evidence = cluster_with(service("db"), web, node_state=SPEAKERS, **fields)
        return [result.kind for result in traffic.check_balancers(evidence)]

    assert kinds(unannounced_service()) == ["not-announced"]
    assert kinds(unannounced_service(), topology=routed()) == []
    assert kinds(unannounced_service(), topology=topology("node-0", "node-1")) == []
    assert kinds(unannounced_service(reason="NoEndpoints")) == []
    split = unannounced_service(status="True", message="split")
    facts = Announcement(node="node-0", rivals="node-1")
    split["metadata"]["annotations"] = {ANNOUNCEMENT: facts.annotation("split")}
    assert kinds(split, topology=routed()) == ["session-down"]


def test_the_number_of_explained_services_is_limited() -> None:
    services = [foreign(f"web-{number}") for number in range(traffic.MAX_EXPLAINED + 1)]
    evidence = cluster_with(service("db"), *services, node_state=SPEAKERS)
    assert len(list(traffic.check_balancers(evidence))) == traffic.MAX_EXPLAINED


def test_an_external_clients_unused_address_is_linked_to_a_pending_service() -> None:
    evidence = cluster_with(foreign(), node_state=SPEAKERS)

    def cause(*exchanges: Any, client: Client = OUTSIDE_CLIENT) -> str | None:
        result = traffic.explain_lost_address(attempt(*exchanges, client=client), evidence)
        return result.cause if result else None

    lost = probe("172.18.0.200")
    assert cause(probe(NODE_1_IP, 80, "ok"), lost, probe("172.18.0.201")) == (
        "No machine or Service has the address 172.18.0.200, and the load balancer address of "
        "Service web is pending: no controller has served its loadBalancerClass cloud."
    )
    assert cause(lost, client=POD_CLIENT) is None
    assert cause(probe("172.18.0.200", purpose="request")) is None
    assert cause(probe(NODE_1_IP)) is None
    assert cause(probe("10.244.1.9")) is None
    assert (
        traffic.explain_lost_address(attempt(lost, client=OUTSIDE_CLIENT), cluster_with()) is None
    )


def test_a_gateway_that_is_traced_at_its_cluster_ip_is_explained_by_its_pending_service() -> None:
    evidence = cluster_with(foreign(), node_state=SPEAKERS)

    def explained(target: str) -> Finding | None:
        failed = attempt(probe(CLUSTER_IP), client=OUTSIDE_CLIENT, target=target)
        return traffic.explain_lost_address(failed, evidence)

    found = explained("Gateway/g")
    assert found is not None
    assert found.cause.startswith(f"The Gateway has only the ClusterIP {CLUSTER_IP}, ")
    assert "Service web is pending" in found.cause
    assert explained("Service/web") is None


def test_an_address_that_a_pool_has_lost_is_linked_to_that_change() -> None:
    def explained(ip: str, *services: Fields) -> Finding | None:
        before, after = (
            settings_of(pool(addresses=[each]) | {"apiVersion": "metallb.io/v1beta1"})
            for each in ("172.18.0.240/28", "172.18.0.40/32")
        )
        change: Any = {
            "time": 2e9,
            "before": before,
            "after": after,
            "is_partial": False,
            "is_replaced": False,
            "held": [],
        }
        evidence = replace(
            cluster_with(*services), object_changes=[change], changed_objects={key_of(after): after}
        )
        return traffic.explain_lost_address(attempt(probe(ip), client=OUTSIDE_CLIENT), evidence)

    assert explained("172.18.0.200") is None
    found = explained("172.18.0.241")
    assert found is not None
    assert "in IPAddressPool metallb-system/first, spec.addresses[0] changed" in found.cause
    assert found.remedy.startswith("Undo that change: kubectl")
    moved = service("web", type="LoadBalancer", status=balanced_at("172.18.0.40"))
    found = explained("172.18.0.241", moved)
    assert found is not None
    assert found.remedy.endswith("an undo would take the addresses of other Services.")


def test_an_unused_address_is_linked_to_the_service_that_is_no_load_balancer_any_more() -> None:
    before, after = (
        settings_of(service("web", type=each) | {"apiVersion": "v1"})
        for each in ("LoadBalancer", "ClusterIP")
    )
    change: Any = {
        "time": 2e9,
        "actor": "",
        "before": before,
        "after": after,
        "is_partial": False,
        "is_replaced": False,
        "held": [],
    }
    evidence = replace(
        cluster_with(service("web")),
        object_changes=[change],
        changed_objects={key_of(after): after},
    )
    unknown = replace(finding("symptom", "Machine/client-0", "Unknown.", ""), depth=Depth.UNKNOWN)
    failed = attempt(probe("172.18.0.241"), client=OUTSIDE_CLIENT)
    assert with_changes(unknown, failed, evidence).remedy == unknown.remedy
    evidence = replace(evidence, object_changes=[change | {"held": ["172.18.0.241"]}])
    found = with_former_owner(with_changes(unknown, failed, evidence), failed, evidence)
    assert "has the address 172.18.0.241; Service web had it until a change" in found.cause
    assert '"type":"LoadBalancer"' in found.remedy
