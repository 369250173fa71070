"""Traffic passes through its Gateway or Ingress controller, in the picture and in the flows."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.map.core.frame import Observation, frame_of
from podwire.map.core.snapshot import FULL_SIZE
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import sh
from tests.support.map_geometry import arrows_of, problems, shapes_of
from tests.support.map_scenarios import VIEW, observe
from tests.support.map_sizes import LESSON_PANES

if TYPE_CHECKING:
    from podwire import Cluster

# The Gateway is in a namespace that the viewer does not look at.
GATEWAY = """
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: kube-public}
spec:
  gatewayClassName: podwire
  listeners: [{name: http, protocol: HTTP, port: 80, allowedRoutes: {namespaces: {from: All}}}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: shop}
spec:
  parentRefs: [{name: edge, namespace: kube-public}]
  hostnames: [shop.example]
  rules: [{backendRefs: [{name: web, port: 80}]}]
"""
INGRESS = """
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop}
spec:
  rules:
  - host: shop.example
    http:
      paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]
"""
CLIENT, SERVER = "pod/default/client", "pod/default/w1"
ADDRESSES = {
    GATEWAY: "kubectl -n kube-public get gateway edge -o jsonpath={.status.addresses..value}",
    INGRESS: "kubectl get ingress shop -o jsonpath={.status.loadBalancer.ingress..ip}",
}


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=2)
@pytest.mark.parametrize(
    ("manifest", "entrance", "title"),
    [
        (GATEWAY, "gateway/kube-public/edge", "Gateway edge"),
        (INGRESS, "ingress/ingress-nginx", "Ingress controller"),
    ],
    ids=["gateway", "ingress"],
)
async def test_requests_arrive_at_the_entrance_and_leave_it(
    podwire_cluster: Cluster, manifest: str, entrance: str, title: str
) -> None:
    cluster = podwire_cluster
    for each in (pod("w1", "node-1", app="web"), service("web"), manifest):
        await cluster.apply(each)
    address = await sh(cluster, "node-0", f"until {ADDRESSES[manifest]} | grep .; do sleep 1; done")
    request = f"curl -fs -m 1 -o /dev/null -H 'Host: shop.example' http://{address.strip()}"
    # The client is ready once its first request has succeeded.
    script = f"until {request}; do sleep 1; done; touch /tmp/ok"
    script += f"; while :; do {request}; sleep 0.5; done"
    client = pod("client", "node-0", image="curlimages/curl", command=["sh", "-c", script])
    client["spec"]["containers"][0]["readinessProbe"] = {"exec": {"command": ["cat", "/tmp/ok"]}}
    await cluster.apply(client)
    await cluster.wait("pod/client")
    observation = Observation("podwire", await observe(cluster))

    def frame(**choices: Any) -> dict[str, Any]:
        return frame_of(observation, replace(VIEW, **choices))

    requests = [flow for flow in frame()["flows"] if flow["port"] == 80]
    assert {(flow["client"], flow["service"], flow["server"]) for flow in requests} == {
        (CLIENT, "", entrance),
        (entrance, "", SERVER),
    }
    for size in (FULL_SIZE, *LESSON_PANES):
        scene = frame(size=size)["scene"]
        assert set(arrows_of(scene)) == {(CLIENT, entrance), (entrance, SERVER)}
        assert {title, "shop → web"} <= {text.name for text in shapes_of(scene).texts}
        assert problems(scene, area=size) == []
    tables = {table["title"]: table for table in frame(selected=entrance)["details"]["tables"]}
    assert [title, "w1:80"] in [row[:2] for row in tables["Traffic"]["rows"]]
    assert [row[-1] for row in tables["Routes"]["rows"]] == ["web:80"]
