"""Clients that still use an address or a node port which a Service has lost."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.calls.former_owners import (
    former_owner,
    reassignment_notes,
    with_former_owner,
)
from podwire.diagnosis.core.calls.stale_addresses import (
    resolve_again,
    stale_notes,
    with_stale_address,
)
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind
from tests.support.diagnosis.edits import Delete, annotated, edited, owned, with_field
from tests.support.diagnosis.evidence import Fields, node_history, service
from tests.support.diagnosis.servers import WEB_IP, admin_pod, alias, site
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    NODE_0_IP,
    OUTSIDE_CLIENT,
    POD_CLIENT,
    about,
    attempt,
    client_pod,
    cluster_with,
    finding,
    port,
    probe,
    web_pod,
    workload,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence

BALANCER_IP, NEW_IP = "172.18.0.200", "10.96.0.21"
SHOP = service("shop", type="NodePort", ports=[port(80, nodePort=30080)])
WIKI = service("wiki", type="NodePort", ports=[port(80, nodePort=30080)])
MOVED = service("shop", ip=NEW_IP, type="NodePort", ports=[port(80, nodePort=30081)])
UNUSED = finding("unused-address", f"Address/{CLUSTER_IP}", "Nothing has it.", "Use a name.")
UNKNOWN = replace(UNUSED, kind="symptom", depth=Depth.UNKNOWN)
RELOAD = "make it resolve the name again: kubectl exec client -c main -- nginx -s reload"
CONNECTED = attempt(probe(result="ok"))


def after_deletion(*writes: Any, **fields: Any) -> Evidence:
    return edited(cluster_with(SHOP, client_pod(), **fields), Delete(SHOP), *writes)


def test_the_former_owner_is_the_last_service_that_has_lost_a_value() -> None:
    def name(value: str | int, *writes: Any) -> str | None:
        former = former_owner(value, after_deletion(*writes))
        return former and former.service["metadata"]["name"]

    assert name(CLUSTER_IP, Delete(client_pod())) == "shop"
    assert name(30080, WIKI, annotated(WIKI)) == "shop"
    assert name(30080, WIKI, service("wiki")) == "wiki"
    assert name(CLUSTER_IP, SHOP) is None
    assert name(NEW_IP) is None


BALANCER = service("shop", type="LoadBalancer")


@pytest.mark.parametrize(
    ("write", "is_cause"),
    [
        (Delete(BALANCER), True),
        (annotated(service("shop")), True),
        (with_field(BALANCER, "spec.loadBalancerIP", "172.18.0.201"), True),
        (with_field(BALANCER, "metadata.annotations", {"metallb.io/address-pool": "b"}), True),
        (annotated(BALANCER), False),
    ],
)
def test_only_some_edits_release_a_load_balancer_address(write: Any, is_cause: bool) -> None:
    evidence = edited(cluster_with(BALANCER), write)
    evidence.object_changes[0]["held"] = [BALANCER_IP]
    assert bool(former_owner(BALANCER_IP, evidence)) == is_cause


@pytest.mark.parametrize(
    ("target", "name", "today"),
    [
        ((CLUSTER_IP, 80), CLUSTER_IP, f"is now at {NEW_IP}"),
        ((CLUSTER_IP, 81), CLUSTER_IP, f"is now at {NEW_IP}"),
        ((NODE_0_IP, 30080), "node port 30080", "now has node port 30081"),
    ],
)
def test_a_value_that_has_passed_on_is_a_note(target: Any, name: str, today: str) -> None:
    traced = attempt(probe(WEB_IP), probe(*target), client=OUTSIDE_CLIENT)
    (note,) = reassignment_notes(traced, after_deletion(WIKI, MOVED))
    assert note == (
        f"{name} now belongs to Service wiki, but Service shop had it until a change 30 s ago "
        "(Service shop was deleted); if laptop means Service shop, it reaches the wrong one "
        f"(shop {today})"
    )
    for writes in ([WIKI], [WIKI, alias("shop", "shop.test")]):
        assert reassignment_notes(traced, after_deletion(*writes))[0].endswith("the wrong one")


def test_there_is_no_note_if_the_client_reaches_what_it_means() -> None:
    assert not reassignment_notes(CONNECTED, cluster_with(WIKI))
    assert not reassignment_notes(attempt(probe(), target="Service/wiki"), after_deletion(WIKI))
    renamed = service("store", selector={"app": "shop"})
    assert not reassignment_notes(CONNECTED, after_deletion(renamed))
    assert reassignment_notes(CONNECTED, after_deletion(service("shop", namespace="test")))


def test_a_server_cannot_have_kept_an_address_from_before_its_start() -> None:
    observed = attempt(onward=(replace(CONNECTED, is_observed=True),))
    assert reassignment_notes(observed, after_deletion(WIKI))
    assert not reassignment_notes(attempt(onward=(CONNECTED,)), after_deletion(WIKI))
    gone = after_deletion(WIKI, Delete(client_pod()))
    assert not reassignment_notes(observed, gone)
    assert not reassignment_notes(observed, edited(gone, client_pod()))


@pytest.mark.parametrize("known", [UNKNOWN, replace(UNUSED, kind=FindingKind.NO_NEIGHBOUR)])
def test_an_unexplained_loss_is_explained_by_the_released_address(known: Finding) -> None:
    before = cluster_with(service("shop", externalIPs=[BALANCER_IP]))
    evidence = edited(before, service("shop", externalIPs=["172.18.0.201"]))
    found = with_former_owner(known, attempt(probe(BALANCER_IP)), evidence)
    assert (found.kind, found.depth) == ("unused-address", Depth.SERVICE)
    assert f"the address {BALANCER_IP}; Service shop had it until a change 10 s ago" in found.cause
    assert "(shop is now at 172.18.0.201)" in found.remedy


def test_other_failures_keep_their_causes() -> None:
    assert with_former_owner(UNUSED, attempt(probe()), after_deletion()) is UNUSED
    assert with_former_owner(UNKNOWN, CONNECTED, after_deletion()) is UNKNOWN
    assert with_former_owner(UNKNOWN, attempt(probe()), after_deletion(WIKI)) is UNKNOWN


@pytest.mark.parametrize(
    ("evidence", "kind", "fact", "advice"),
    [
        (cluster_with(client_pod()), "unused-address", "no pod or Service has", "Configure"),
        (after_deletion(), "unused-address", "Service shop, which was deleted", "Create"),
        (after_deletion(MOVED), "stale-address", f"created again as {NEW_IP}", "If its"),
    ],
)
def test_a_server_that_calls_an_unused_address_must_resolve_again(
    evidence: Evidence, kind: str, fact: str, advice: str
) -> None:
    found = with_stale_address(UNUSED, attempt(is_observed=True), evidence)
    assert (found.kind, found.subject) == (kind, about("Pod/client"))
    assert fact in found.cause
    assert found.remedy.startswith(advice)
    assert found.remedy.endswith(RELOAD)


def test_only_a_pods_own_call_to_an_unused_address_is_stale() -> None:
    assert with_stale_address(UNUSED, attempt(), after_deletion()) is UNUSED
    assert with_stale_address(UNUSED, attempt(is_observed=True), cluster_with()) is UNUSED
    assert with_stale_address(UNKNOWN, attempt(is_observed=True), after_deletion()) is UNKNOWN


def test_a_workload_is_restarted_and_an_unknown_program_gets_no_command() -> None:
    evidence = site(workload())
    assert resolve_again(owned(web_pod()), evidence).endswith("rollout restart deployment web")
    assert resolve_again(admin_pod(), evidence).startswith("restart the server")


def notes(*calls: Fields, ports: tuple[int, ...] = (80,)) -> list[Finding]:
    """Return the notes about the unanswered connections of the pod client."""
    default = {"age_s": 5.0, "source": POD_CLIENT.ip, "dialed": CLUSTER_IP}
    history = node_history(0.0, unanswered=[default | each for each in calls])
    state = {"history": history}
    return stale_notes(after_deletion(MOVED, node_state=state, listening={"client": ports}))


def test_diagnose_notes_a_servers_latest_call_to_an_unused_address() -> None:
    cause = (
        f"Pod client lost packets to {CLUSTER_IP} 5 s ago, and no pod or Service has that "
        "address; it is a former address of Service shop."
    )
    remedy = f"If its requests still fail, {RELOAD}"
    expected = finding("stale-address", "Pod/client", cause, remedy, is_note=True)
    assert notes({"age_s": 50}, {"age_s": 5}, {"age_s": 1, "dialed": NEW_IP}) == [expected]
    (note,) = notes({"dialed": "10.244.1.77", "age_s": 120})
    assert note.cause.endswith("it may have kept a former one.")


def test_old_calls_and_those_of_mere_clients_get_no_note() -> None:
    assert not notes({"age_s": 121}, {"dialed": "192.0.2.1"}, {"source": NODE_0_IP})
    assert not notes({}, ports=())
