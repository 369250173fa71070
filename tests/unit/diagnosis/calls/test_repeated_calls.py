"""A pod's recorded call is repeated as a flow, and explained like a trace."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.calls.edited_targets import with_edited_target
from podwire.diagnosis.core.calls.repeated_calls import (
    attempt_for,
    cause_of,
    cause_within_pod,
    flow_after_lookup,
    flow_of,
)
from podwire.diagnosis.core.model.attempt import Failure, Flow
from podwire.diagnosis.core.model.change import Change
from podwire.emulator.base.remedy import Remedy
from tests.support.diagnosis.bare_attempts import step
from tests.support.diagnosis.calls import NO_DB, connection, lookup
from tests.support.diagnosis.dns import DNS_IP, answer, dns_cluster, resolv_conf, resolver, review
from tests.support.diagnosis.edits import annotated, edited, owned
from tests.support.diagnosis.evidence import API_SERVER_IP, service
from tests.support.diagnosis.servers import WEB_IP, site
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    NODE_1_IP,
    POD_CLIENT,
    about,
    attempt,
    client_pod,
    cluster_with,
    finding,
    kind_of,
    port,
    probe,
    web_pod,
    workload,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.finding import Finding

CLIENT = client_pod()
WITH_DNS = dns_cluster(CLIENT, service("web"), web_pod(), resolvers=[resolver()])
NO_PORT = finding("service-port", "Service/web", "It has no such port.", "Add it.")


def flow(address: str = CLUSTER_IP, number: int = 80, protocol: Any = "tcp") -> Flow:
    return Flow("node-0", POD_CLIENT.ip, address, number, protocol, full_size=False)


QUERY = flow(DNS_IP, 53, "udp")
LOST_QUERY = Failure(QUERY, (probe(DNS_IP, 53), probe(DNS_IP, 53, "unreachable")), 1.0)


def test_a_connection_goes_to_its_server_and_a_lookup_to_the_name_server() -> None:
    assert flow_of(connection(), CLIENT, WITH_DNS) == flow()
    assert flow_of(lookup(), CLIENT, WITH_DNS) == QUERY


@pytest.mark.parametrize(("libc", "protocol"), [("glibc", "tcp"), ("musl", "udp")])
def test_only_glibc_looks_names_up_over_tcp(libc: str, protocol: str) -> None:
    evidence = dns_cluster(CLIENT, resolvers=[resolver(resolv_conf(options="use-vc"), libc=libc)])
    assert flow_of(lookup(), CLIENT, evidence).protocol == protocol


@pytest.mark.parametrize("call", [connection("127.0.0.1"), connection("fd00::1"), lookup()])
def test_a_call_that_cannot_leave_the_pod_has_no_flow(call: Any) -> None:
    assert flow_of(call, CLIENT, cluster_with(CLIENT)) is None


def test_a_lost_lookup_is_followed_by_the_connection_to_the_only_port() -> None:
    lost = attempt_for(lookup("web"), CLIENT, QUERY, LOST_QUERY, WITH_DNS)
    assert lost.exchanges == (probe(DNS_IP, 53, purpose="lookup"),)
    assert (lost.is_observed, lost.lookup.servers) == (True, (DNS_IP,))
    assert flow_after_lookup(lost, WITH_DNS) == flow()
    assert flow_after_lookup(replace(lost, exchanges=()), WITH_DNS) is None
    assert flow_after_lookup(attempt(probe()), WITH_DNS) is None
    for other in (
        service("db"),
        service("web", ip="None"),
        service("web", ip="fd00:96::20"),
        service("web", ports=[port(80), port(81)]),
        service("web", ports=[port(80, protocol="UDP")]),
    ):
        assert flow_after_lookup(lost, dns_cluster(other)) is None


@pytest.mark.parametrize("address", [CLUSTER_IP, WEB_IP, NODE_1_IP, API_SERVER_IP])
def test_a_connection_whose_path_works_now_is_not_explained(address: str) -> None:
    assert attempt_for(connection(address), CLIENT, flow(address), None, WITH_DNS) is None


def test_an_address_outside_the_cluster_is_the_cause_itself() -> None:
    repeated = attempt_for(connection("192.0.2.1"), CLIENT, flow("192.0.2.1"), None, WITH_DNS)
    assert (repeated.is_observed, repeated.share) == (True, 1)
    found = cause_of(repeated, WITH_DNS)
    assert (found.kind, found.subject) == ("unused-address", about("Address/192.0.2.1"))


def test_a_call_takes_the_path_from_its_pod_if_the_node_has_that_address_too() -> None:
    of_node, of_pod = (
        replace(probe(), steps=(step("node-0", "sent", netns=netns),))
        for netns in ("root", "cni-1")
    )
    failure = Failure(flow(), (of_node, of_pod), 1.0)
    repeated = attempt_for(connection(CLUSTER_IP), CLIENT, failure.flow, failure, WITH_DNS)
    assert repeated.exchanges == (of_pod,)


def test_a_failed_walk_is_explained_only_by_a_known_cause() -> None:
    def kind(address: str) -> str | None:
        failure = Failure(flow(address, 88), (probe(address, 88),), 1.0)
        evidence = site(CLIENT, listening={"web-1": [80, 88]})
        repeated = attempt_for(connection(address, 88), CLIENT, failure.flow, failure, evidence)
        return kind_of(cause_of(repeated, evidence))

    assert kind(CLUSTER_IP) == "service-port"
    assert kind(WEB_IP) is None


def test_a_lookup_has_no_cause_once_every_name_server_has_its_address() -> None:
    def kind(*answers: Any) -> str | None:
        repeated = attempt_for(lookup("ledger"), CLIENT, QUERY, None, WITH_DNS)
        reviews = {f"coredns-{index}": review(answer=each) for index, each in enumerate(answers)}
        return kind_of(cause_of(replace(repeated, dns_reviews=reviews), WITH_DNS))

    known, unknown = (answer("", "kubernetes") | {"addresses": ips} for ips in ([WEB_IP], []))
    assert kind(known, known) is None
    assert kind() == kind(known, unknown) == kind(None) == "name-unknown"


def test_a_call_to_localhost_is_pointed_to_the_services_with_its_port() -> None:
    db = service("db", ports=[port(5432), port(9187)])
    evidence = site(CLIENT, db, listening={"client": [80]})
    found = cause_within_pod(connection("127.0.0.1", 5432), CLIENT, evidence)
    assert (found.kind, found.subject) == ("no-listener", about("Address/127.0.0.1:5432"))
    assert found.remedy.endswith("the name of its Service; these have that port: db.")
    assert cause_within_pod(connection("::1", 81), CLIENT, evidence).remedy.endswith("Service.")
    assert cause_within_pod(connection("127.0.0.1", 80), CLIENT, evidence) is None
    assert cause_within_pod(connection(CLUSTER_IP, 5432), CLIENT, evidence) is None


def with_edits(cause: Finding, call: Any, *urls: str) -> Finding:
    """Return the cause of a call after the pod's workload has had each of some arguments."""
    versions = [workload("client", command=["curl", url]) for url in urls]
    evidence = edited(cluster_with(), *versions, annotated(versions[-1]))
    return with_edited_target(cause, call, owned(CLIENT, "client"), evidence)


@pytest.mark.parametrize(
    ("cause", "call", "old", "new"),
    [
        (NO_DB, lookup("db"), "http://web/", "http://db/"),
        (NO_DB, lookup("db"), "db.shop", "db"),
        (replace(NO_DB, kind="unused-address"), connection(), "web", CLUSTER_IP),
        (NO_PORT, connection(port=88), "web:80", "web:88"),
        (replace(NO_DB, kind="no-listener"), connection("127.0.0.1"), "web", "localhost"),
    ],
)
def test_the_edit_that_wrote_a_target_is_undone(cause: Any, call: Any, old: str, new: str) -> None:
    found = with_edits(cause, call, old, new)
    assert found.cause.endswith(f'changed from "{old}" to "{new}".')
    assert found.remedy.startswith("Undo that change: kubectl patch deployment/client")
    assert with_edits(cause, call, new) is cause
    assert with_edits(cause, call, new, f"{new}/cart") is cause


def test_a_target_is_not_blamed_for_a_fault_of_its_server() -> None:
    crash = replace(NO_DB, kind="pod-crash")
    assert with_edits(crash, lookup(), "web", "db") is crash
    deletion = Change(0, "object", "Service db", "was deleted", undo="kubectl create")
    listing = replace(NO_DB, changes=(deletion, replace(deletion, undo="")))
    assert with_edits(listing, lookup(), "web", "db") is not listing
    undoing = replace(listing, remedy=Remedy("Undo that change", "kubectl create"))
    assert with_edits(undoing, lookup(), "web", "db") is undoing
