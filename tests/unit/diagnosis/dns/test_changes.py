"""Lookups that fail since a pod's settings have changed, or a Service was deleted."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.diagnosis.core.dns import clients, names, pod_changes
from tests.support.diagnosis.dns import SEARCH, dns_cluster, resolv_conf, resolver
from tests.support.diagnosis.evidence import Fields, service
from tests.support.diagnosis.journal import AGE_S, NOW, journal
from tests.support.diagnosis.services import client_pod

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.finding import Finding

WEB = "web.default.svc.cluster.local"


def client(ndots: str = "5", *searches: str) -> Fields:
    config = {"options": [{"name": "ndots", "value": ndots}], "searches": list(searches)}
    return client_pod(spec={"dnsConfig": config})


SEARCHING = client("5", "corp.example")


def captured(name: str, *writes: Any, is_edited: bool = False) -> Finding:
    """Explain that the wildcard of corp.example answers a name of the Service web."""
    own = resolver(resolv_conf(search=f"{SEARCH} corp.example"), is_edited=is_edited)
    evidence = dns_cluster(SEARCHING, resolvers=[own], **journal(*writes))
    capture: Any = {"namespace": "default", "pod": "client", "name": name, "wanted": WEB}
    capture |= {"question": f"{name}.corp.example", "response": "a wildcard answers"}
    finding = clients.captured(capture, evidence)
    assert finding is not None
    return finding


def test_a_pod_keeps_the_search_domain_with_which_it_was_created() -> None:
    finding = captured(WEB, (None, SEARCHING))
    assert finding.cause.startswith("Pod client searches corp.example with ndots:5 before")
    assert finding.remedy.startswith("Recreate the pod with ndots:4: ")
    assert "as its last search domain" in captured("web").remedy
    assert captured(WEB, is_edited=True).remedy.startswith("Restore the file")


def test_a_pods_settings_are_as_old_as_their_last_change() -> None:
    def time(*writes: Any, is_edited: bool = False) -> float | None:
        own = resolver(resolv_conf(options="ndots:2"), is_edited=is_edited)
        evidence = dns_cluster(SEARCHING, resolvers=[own], **journal(*writes))
        return pod_changes.settings_time(SEARCHING, evidence)

    unlabeled = SEARCHING | {"metadata": SEARCHING["metadata"] | {"labels": {}}}
    assert time((None, SEARCHING)) == time((client(), SEARCHING)) == NOW - AGE_S
    assert time((None, unlabeled), (unlabeled, SEARCHING)) == NOW - AGE_S - 1
    assert time() == 0
    assert time(is_edited=True) is None


def test_a_deleted_service_is_created_again() -> None:
    def why(name: str, namespace: str) -> Finding:
        evidence = dns_cluster(**journal((service("db", namespace=namespace), None)))
        parsed = names.parse_name(name, "default", evidence)
        assert parsed is not None
        return names.why_no_service(parsed, evidence)

    finding = why("db-0.db", "default")
    assert finding.cause.startswith("Service db was deleted, so db-0.db.default.svc.")
    assert finding.remedy.endswith("| kubectl create -f -")
    assert why("db.gone", "gone").kind == "name-deleted"
    assert why("db", "shop").kind == "name-unknown"
