"""Which of two claims to an address and a port is the intruder, and how it is ended."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from podwire.diagnosis.core.servers.claims import check_claims, explain_captured
from tests.support.diagnosis.edits import START, annotated, created, edited, owned, with_field
from tests.support.diagnosis.evidence import Fields, service
from tests.support.diagnosis.servers import ADMIN_IP, WEB_IP, admin_pod, admin_service, site
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    NODE_0_IP,
    about,
    attempt,
    cluster_with,
    finding,
    port,
    probe,
    slice_of,
    web_pod,
    workload,
)

PORTS = [{"containerPort": 81}, {"containerPort": 80, "hostPort": 30080}]
HOST_PORT = with_field(admin_pod(), "spec.containers.0.ports", PORTS)
NODE_PORT = service("web", type="NodePort", ports=[port(80, nodePort=30080)])
EXTERNAL = admin_service(externalIPs=["192.0.2.1", CLUSTER_IP])


def test_a_host_port_captures_a_node_port() -> None:
    cause = (
        f"Pod admin has hostPort 30080, so it claims the connections to {NODE_0_IP}:30080/TCP, "
        "which belong to Service web"
    )
    remedy = "Use another port; see: kubectl get pod admin -o yaml"
    found = list(check_claims(site(NODE_PORT, HOST_PORT)))
    assert found == [finding("address-captured", "Pod/admin", cause, remedy)]


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("spec.hostNetwork", True),
        ("status.phase", "Succeeded"),
        ("status.podIP", ""),
        ("spec.containers.0.ports.1.protocol", "UDP"),
        ("spec.containers.0.ports.1.hostIP", "127.0.0.1"),
    ],
)
def test_a_host_port_without_a_rule_for_that_socket_captures_nothing(path: str, value: Any) -> None:
    assert not list(check_claims(site(NODE_PORT, with_field(HOST_PORT, path, value))))


def test_a_host_port_captures_a_server_of_its_node() -> None:
    (found,) = check_claims(site(HOST_PORT, listening={"node-0": [30080]}))
    assert found.cause.endswith("node-0")
    assert not list(check_claims(site(HOST_PORT, listening={"node-1": [30080]})))


def test_a_new_pod_must_be_created_again() -> None:
    before = cluster_with(NODE_PORT, web_pod(), slice_of(web_pod()))
    (found,) = check_claims(edited(before, HOST_PORT))
    assert found.remedy.endswith("and create it with another port: kubectl delete pod/admin")


def test_the_host_port_of_a_workload_is_removed_from_its_template() -> None:
    template = with_field(workload("admin"), "spec.template.spec.containers.0.ports", PORTS)
    before = site(NODE_PORT, owned(HOST_PORT, "admin"))
    (found,) = check_claims(edited(before, template, annotated(template)))
    assert found.subject == about("Deployment/admin")
    assert '"path":"/spec/template/spec/containers/0/ports/1/hostPort"' in found.remedy
    (found,) = check_claims(edited(before, workload("admin"), template))
    assert found.remedy.startswith("Undo the change that added it: kubectl patch deployment/admin")


def test_a_node_port_is_the_intruder_if_it_is_newer() -> None:
    new = service(
        "new", ip="10.96.0.22", type="NodePort", ports=[port(81), port(80, nodePort=30080)]
    )
    (found,) = check_claims(edited(site(HOST_PORT), new, annotated(new)))
    assert found.cause.startswith("Service new has nodePort 30080,")
    assert '{"op":"remove","path":"/spec/ports/1/nodePort"}' in found.remedy


@pytest.mark.parametrize("former", [admin_service(), with_field(EXTERNAL, "spec.ports.0.port", 81)])
def test_the_edit_that_made_an_external_ip_conflict_is_undone(former: Fields) -> None:
    (found,) = check_claims(edited(site(former), EXTERNAL, annotated(EXTERNAL)))
    assert found.cause.startswith(f"Service admin has externalIPs {CLUSTER_IP},")
    assert found.remedy.startswith("Undo the change that added it: kubectl patch service/admin")


def test_of_two_equal_claims_the_newer_object_intrudes() -> None:
    shared = {"externalIPs": ["192.0.2.1"]}
    (found,) = check_claims(site(service("web", **shared), created(admin_service(**shared), START)))
    assert found.subject.name == "admin"


def test_claims_that_lead_to_the_same_pods_do_not_conflict() -> None:
    assert not list(check_claims(site(EXTERNAL, slice_of(web_pod(), service="admin"))))
    assert list(check_claims(site(EXTERNAL, slice_of(), slice_of(service="admin"))))


def test_an_intruder_explains_only_the_failures_that_it_has_caused() -> None:
    elsewhere, at_admin = probe(number=81, result="ok"), probe(to=(ADMIN_IP, 80))
    assert explain_captured(attempt(elsewhere, at_admin), site(EXTERNAL)).subject.name == "admin"
    assert explain_captured(attempt(replace(at_admin, result="ok")), site(EXTERNAL)) is None

    without_pods = site(EXTERNAL, slice_of(service="admin"))
    assert explain_captured(attempt(probe(result="refused")), without_pods)
    for other in (probe(result="timeout"), probe(result="refused", to=(WEB_IP, 80))):
        assert explain_captured(attempt(other), without_pods) is None
