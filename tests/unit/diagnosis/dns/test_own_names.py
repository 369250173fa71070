"""Names that a customized Corefile serves, rewrites, or forwards to a server in the cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.dns.lookups import explain_lookup, is_known_name
from podwire.diagnosis.core.model.attempt import Lookup
from tests.support.diagnosis.dns import DNS_IP, answer, dns_cluster, resolver, review
from tests.support.diagnosis.edits import Delete, edited
from tests.support.diagnosis.evidence import Fields, service
from tests.support.diagnosis.servers import admin_service
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    about,
    attempt,
    client_pod,
    finding,
    probe,
    slice_of,
    web_pod,
    workload,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence

NAME, TARGET = "shop.example", "ledger.default.svc.cluster.local"
LEDGER = service("ledger")
SERVING = LEDGER, web_pod(labels={"app": "ledger"}), slice_of(web_pod(), service="ledger")
FORMER = review("ConfigMap/kube-system/coredns")["reason"]


def explained(
    evidence: Evidence, error: str = "NXDOMAIN", name: str = NAME, **reviewed: Any
) -> Any:
    """Explain a lookup; without an error, it returns ``CLUSTER_IP``, where a connection fails."""
    result = Lookup(name, "dns", () if error else (CLUSTER_IP,), error=error, servers=(DNS_IP,))
    probes = [] if error else [probe()]
    traced = attempt(
        *probes, host=name, lookup=result, dns_reviews={"coredns-1": review(**reviewed)}
    )
    return explain_lookup(traced, evidence, lambda *_: None)


def with_client(*objects: Fields) -> Evidence:
    return dns_cluster(client_pod(), *objects, resolvers=[resolver()])


AFTER_DELETION = edited(
    with_client(LEDGER, admin_service()), Delete(LEDGER), Delete(admin_service())
)


@pytest.mark.parametrize(
    ("evidence", "kind", "advice"),
    [
        (with_client(), "name-unknown", "Create the Service, or correct the rule's target"),
        (AFTER_DELETION, "name-deleted", "Create it again"),
        (with_client(LEDGER, workload("ledger", replicas=0)), "scaled-to-zero", "--replicas=1"),
    ],
)
def test_a_rewritten_name_fails_like_its_target(evidence: Evidence, kind: str, advice: str) -> None:
    rewritten = {"question": NAME, "rewritten": TARGET, "error": "NXDOMAIN"}
    found = explained(evidence, answer=answer("", "kubernetes") | rewritten)
    assert found.kind == kind
    assert found.cause.endswith(f"rewrites {NAME} to {TARGET}, and kubernetes answers NXDOMAIN")
    assert advice in found.remedy


@pytest.mark.parametrize("evidence", [AFTER_DELETION, with_client(LEDGER)])
def test_a_forwarded_name_fails_with_the_service_of_its_name_server(evidence: Evidence) -> None:
    found = explained(evidence, "SERVFAIL", answer=answer(CLUSTER_IP))
    assert found.subject == about("Service/ledger")
    assert (
        found.consequence == f"nothing responds when CoreDNS's forward sends {NAME} to {CLUSTER_IP}"
    )
    assert explained(evidence, "NXDOMAIN", answer=answer(CLUSTER_IP)).kind == "name-unknown"


def test_a_changed_answer_is_blamed_if_it_leads_nowhere() -> None:
    assert explained(with_client(), former=FORMER).kind == "dns-answer"
    assert explained(with_client(), name=TARGET, former=FORMER).kind == "dns-answer"
    assert explained(with_client(), "", former=FORMER).kind == "dns-answer"
    assert explained(with_client(*SERVING), "", former=FORMER) is None


def test_an_address_does_not_hide_the_deletion_of_a_service() -> None:
    assert explained(AFTER_DELETION, "", TARGET).kind == "name-deleted"
    moved = edited(AFTER_DELETION, service("ledger", namespace="shop"))
    assert explained(moved, name=TARGET).cause.endswith("; ledger is in namespace shop")


@pytest.mark.parametrize(
    ("kind", "reviewed", "expected"),
    [
        ("name-deleted", {}, True),
        ("name-unknown", {}, False),
        ("dns-answer", {"former": FORMER}, True),
        ("name-unknown", {"former": FORMER}, False),
        (None, {"former": FORMER}, False),
        (None, {"is_served": True}, True),
    ],
)
def test_a_name_is_known_if_it_is_or_was_served(kind: Any, reviewed: Any, expected: bool) -> None:
    traced = attempt(dns_reviews={"coredns-1": review(**reviewed)})
    assert is_known_name(traced, kind and finding(kind, f"Name/{NAME}", "", "")) == expected


@pytest.mark.parametrize(
    ("spec", "ending"),
    [
        ({"hostname": "first"}, "serviceName, is not set"),
        ({"hostname": "first", "subdomain": "wbe"}, "serviceName, is wbe"),
        ({"hostname": "first", "subdomain": "web"}, "with the hostname first"),
        ({"hostname": "second"}, "with the hostname first"),
    ],
)
def test_a_pod_has_a_name_only_in_its_subdomain(spec: Fields, ending: str) -> None:
    evidence = with_client(service("web", ip="None"), web_pod(spec=spec), slice_of(web_pod()))
    found = explained(evidence, name="first.web.default.svc.cluster.local")
    assert found.cause.endswith(ending)
