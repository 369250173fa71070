"""MetalLB's objects in a cluster, without an installation and after one."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING

import pytest

import podwire
from podwire.emulator.kube.client.announcements import addresses_of, announcing_node
from podwire.emulator.kube.client.resource import DEFINITIONS, EVENTS, NAMESPACES

if TYPE_CHECKING:
    from pathlib import Path

HEAD = "apiVersion: metallb.io/v1beta1\nmetadata: {name: own, namespace: metallb-system}\n"
WEB = """\
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {containers: [{name: web, image: nginx}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}
"""
# The parts of an installation that could get in the way.
INSTALLATION = """\
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ipaddresspools.metallb.io}
spec:
  group: metallb.io
  scope: Namespaced
  names: {kind: IPAddressPool, plural: ipaddresspools}
  versions:
  - {name: v1beta1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: metallb-webhook-configuration}
webhooks:
- name: ipaddresspoolvalidationwebhook.metallb.io
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {service: {name: metallb-webhook-service, namespace: metallb-system}}
  rules: [{apiGroups: [metallb.io], apiVersions: ["*"], operations: ["*"], resources: ["*"]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: controller, namespace: metallb-system}
rules:
- {apiGroups: [""], resources: [secrets], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: controller, namespace: metallb-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: controller}
subjects: [{kind: ServiceAccount, name: default, namespace: metallb-system}]
---
apiVersion: v1
kind: Pod
metadata: {name: controller, namespace: metallb-system}
spec:
  containers: [{name: main, image: quay.io/metallb/controller, args: [--ml-secret-name=members]}]
---
apiVersion: v1
kind: Pod
metadata: {name: speaker, namespace: metallb-system}
spec:
  volumes: [{name: key, secret: {secretName: members}}]
  containers:
  - name: main
    image: quay.io/metallb/speaker:v0.14.9
    volumeMounts: [{name: key, mountPath: /etc/ml_secret_key}]
    readinessProbe: {httpGet: {path: /metrics, port: 7472}}
"""


def pool(addresses: str) -> str:
    return f"{HEAD}kind: IPAddressPool\nspec: {{addresses: [{addresses}]}}"


def advertisement(spec: str = "{}") -> str:
    return f"{HEAD}kind: L2Advertisement\nspec: {spec}"


async def settled(cluster: podwire.Cluster) -> tuple[str, str, str]:
    """Return the Service's address, the reason of its condition, and the node that answers."""
    await asyncio.sleep(10)  # of virtual time
    web = await cluster.get("service/web")
    (condition,) = web["status"]["conditions"]
    return addresses_of(web)[0], condition["reason"], announcing_node(web)


async def answers(cluster: podwire.Cluster, machine: str, address: str) -> bool:
    await cluster.exec(machine, "ip", "neigh", "flush", "all")
    return "nginx" in (await cluster.exec(machine, "curl", "-sm", "5", address)).stdout


@pytest.mark.slow
def test_a_tutorial_on_a_flat_cluster() -> None:
    async def scenario() -> None:
        async with podwire.Cluster(nodes=2, clients=1, dns=False, time="virtual") as cluster:
            client = cluster._api.client
            assert not (await client.list(DEFINITIONS)).items
            assert "metallb-system" not in str((await client.list(NAMESPACES)).items)
            await cluster.apply(WEB)
            assert (await settled(cluster))[:2] == ("172.17.7.129", "NodeAssigned")

            await cluster.apply(pool("172.17.5.10-172.17.5.19"))
            assert await settled(cluster) == ("172.17.5.10", "NoAdvertisement", "")
            assert not await answers(cluster, "client-0", "172.17.5.10")
            own = await cluster.get("ipaddresspool/own", namespace="metallb-system")
            assert (own["status"]["assignedIPv4"], own["status"]["availableIPv4"]) == (1, 9)
            for node in ("node-0", "node-1"):
                selector = f"{{matchLabels: {{kubernetes.io/hostname: {node}}}}}"
                await cluster.apply(advertisement(f"{{nodeSelectors: [{selector}]}}"))
                assert (await settled(cluster))[2] == node
                assert await answers(cluster, "client-0", "172.17.5.10")
            await cluster.apply(advertisement("{interfaces: [eth7]}"))
            assert (await settled(cluster))[1:] == ("NoNodes", "")

            await cluster.apply(INSTALLATION)
            await cluster.wait("pod/speaker", namespace="metallb-system", timeout=300)
            with pytest.raises(podwire.PodwireError, match="is after the end IP"):
                await cluster.apply(pool("172.17.5.9-172.17.5.1"))
            await cluster.apply(pool("172.17.6.0/30"))
            assert (await settled(cluster))[0] == "172.17.6.0"
            reasons = {each["reason"] for each in (await client.list(EVENTS)).items}
            assert {"IPAllocated", "ClearAssignment", "nodeAssigned", "AddressChanged"} <= reasons
            assert "announceFailed" in reasons

            await cluster.delete("namespace/metallb-system")
            await asyncio.sleep(60)
            assert (await settled(cluster))[:2] == ("172.17.7.129", "NodeAssigned")
            annotations = (await cluster.get("service/web"))["metadata"]["annotations"]
            assert list(annotations) == ["podwire.dev/announcement"]

    podwire.run(scenario, time="virtual")


@pytest.mark.slow
def test_layer_2_is_answered_on_the_link_of_the_address(tmp_path: Path) -> None:
    """Only node-1 is on the client's link, with its second interface."""
    links = [
        ["node-0", "node-1", "r1"],
        {"ends": ["node-1", "r1", "client-0"], "cidr": "10.77.0.0/24"},
    ]
    config = {"nodes": 2, "clients": 1, "dns": False, "routers": ["r1"], "links": links}
    file = tmp_path / "cluster.yaml"
    file.write_text(json.dumps(config))

    async def scenario() -> None:
        async with podwire.Cluster(file=file, time="virtual") as cluster:
            await cluster.apply(WEB)
            address, reason, _ = await settled(cluster)
            assert reason == "NodeAssigned"
            assert await answers(cluster, "client-0", address)
            await cluster.apply(advertisement())
            for number in range(100, 104):
                await cluster.apply(pool(f"10.77.0.{number}/32"))
                assert await settled(cluster) == (f"10.77.0.{number}", "NodeAssigned", "node-1")
            await cluster.apply(advertisement("{interfaces: [eth1]}"))
            assert (await settled(cluster))[2] == "node-1"
            assert await answers(cluster, "client-0", "10.77.0.103")
            await cluster.apply(advertisement("{interfaces: [eth0]}"))
            assert (await settled(cluster))[1] == "NoNodes"
            assert not await answers(cluster, "client-0", "10.77.0.103")

    podwire.run(scenario, time="virtual")


@pytest.mark.slow
def test_calico_on_racks_announces_a_pool_of_its_configuration() -> None:
    patch = '{"spec": {"serviceLoadBalancerIPs": [{"cidr": "192.0.2.0/24"}]}}'

    async def scenario() -> None:
        async with podwire.Cluster(
            network="calico", racks=1, nodes=1, clients=1, dns=False, time="virtual"
        ) as cluster:
            await cluster.apply(WEB)
            assert await settled(cluster) == ("198.51.100.1", "NodeAssigned", "")
            await cluster.apply(pool("192.0.2.8/29"))
            await cluster.apply(f"{HEAD}kind: BGPAdvertisement")
            assert await settled(cluster) == ("192.0.2.8", "NoPeers", "")
            assert not await answers(cluster, "client-0", "192.0.2.8")
            await cluster.exec("node-0", "calicoctl", "patch", "bgpconfig", "default", "-p", patch)
            assert await settled(cluster) == ("192.0.2.8", "NodeAssigned", "")
            assert await answers(cluster, "client-0", "192.0.2.8")

    podwire.run(scenario, time="virtual")
