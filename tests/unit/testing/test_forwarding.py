"""Which Services ``wait`` follows, and when their EndpointSlices are up to date."""

from __future__ import annotations

from typing import Any

from podwire.testing.forwarding import leads_to, lists_ready_pods
from tests.support.builders import running_pod, stored_service
from tests.support.workloads import deployment

Object = dict[str, Any]


def service(**spec: Any) -> Object:
    return stored_service("web") | {"spec": {"selector": {"app": "web"}, **spec}}


def pod(name: str, *, ready: bool = True, ip: str = "10.0.0.1", **metadata: Any) -> Object:
    found = running_pod(name, ready=ready, ip=ip)
    found["metadata"] |= {"labels": {"app": "web"}, **metadata}
    return found


def slices(owner: str = "web", **readiness: bool) -> list[Object]:
    endpoints = [
        {"targetRef": {"uid": uid}, "conditions": {"ready": is_ready}}
        for uid, is_ready in readiness.items()
    ]
    owners = [{"uid": owner, "controller": True}]
    return [{"metadata": {"ownerReferences": owners}, "endpoints": endpoints}]


def test_a_service_leads_to_itself_its_pods_their_workload_and_any_deleted_object() -> None:
    for obj in (service(), pod("a"), deployment("web"), None):
        assert leads_to(service(), obj)
    for obj in (stored_service("db"), pod("a", labels={}), deployment("db")):
        assert not leads_to(service(), obj)


def test_a_service_without_endpoints_of_pods_leads_nowhere() -> None:
    assert not leads_to(service(selector=None), None)
    assert not leads_to(service(type="ExternalName"), None)


def test_a_ready_pod_must_be_a_ready_endpoint_of_this_service() -> None:
    assert lists_ready_pods(service(), slices(a=True), [pod("a")])
    for stale in (slices(), slices(a=False), slices("db", a=True)):
        assert not lists_ready_pods(service(), stale, [pod("a")])


def test_no_other_pod_may_be_a_ready_endpoint() -> None:
    terminating = pod("a", deletionTimestamp="2026-01-01T00:00:00Z")
    for pods in ([], [pod("a", ready=False)], [terminating], [pod("a", labels={})]):
        assert not lists_ready_pods(service(), slices(a=True), pods)
        assert lists_ready_pods(service(), slices(a=False), pods)


def test_a_service_may_publish_pods_that_are_not_ready() -> None:
    publishing = service(publishNotReadyAddresses=True)
    assert lists_ready_pods(publishing, slices(a=True), [pod("a", ready=False)])


def test_a_pod_without_an_address_of_the_services_family_is_not_awaited() -> None:
    assert lists_ready_pods(service(ipFamilies=["IPv6"]), slices(), [pod("a")])
