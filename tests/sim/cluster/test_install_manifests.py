"""Equivalents of the install manifests of networks and of ingress-nginx, in virtual time."""

from __future__ import annotations

import asyncio
import base64
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.client.denials import recent_denials
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import PODS

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow
HEALTH = ["calico", "component", "node", "health"]


def cluster_of(network: str, **options: Any) -> pytest.MarkDecorator:
    return pytest.mark.podwire(time="virtual", nodes=1, dns=False, network=network, **options)


def workload(kind: str, name: str, namespace: str, main: Any, **pod: Any) -> dict[str, Any]:
    labels = {"app": "flannel"} if name == "kube-flannel-ds" else {"k8s-app": name}
    spec = {"template": {"metadata": {"labels": labels}, "spec": {"containers": [main], **pod}}}
    return {
        "apiVersion": "batch/v1" if kind == "Job" else "apps/v1",
        "kind": kind,
        "metadata": {"name": name, "namespace": namespace},
        "spec": spec | ({} if kind == "Job" else {"selector": {"matchLabels": labels}}),
    }


def flannel(port: object) -> list[Any]:
    main = {
        "name": "kube-flannel",
        "image": "ghcr.io/flannel-io/flannel:v0.28.9",
        "command": ["/opt/bin/flanneld"],
        "args": ["--ip-masq", "--healthz-port", str(port)],
        "readinessProbe": {"httpGet": {"path": "/readyz", "port": 9099}, "periodSeconds": 1},
    }
    init = {"name": "install-cni-plugin", "image": "flannel/flannel-cni-plugin", "command": ["cp"]}
    pod = {"hostNetwork": True, "initContainers": [init]}
    return [
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "kube-flannel"}},
        workload("DaemonSet", "kube-flannel-ds", "kube-flannel", main, **pod),
    ]


def calico() -> list[Any]:
    def probe(*argv: str) -> Any:
        return {"readinessProbe": {"exec": {"command": argv}, "periodSeconds": 1}}

    node = {"name": "calico-node", "image": "quay.io/calico/node:master"}
    node |= probe(*HEALTH, "--felix-ready", "--bird-ready")
    controllers = {"name": "main", "image": "calico/calico", "args": ["component", "x"]}
    controllers |= probe("check-status") | {"securityContext": {"runAsNonRoot": True}}
    return [
        workload("DaemonSet", "calico-node", "kube-system", node, hostNetwork=True),
        workload("Deployment", "calico-kube-controllers", "kube-system", controllers),
    ]


async def ready(cluster: Cluster) -> dict[str, bool]:
    """Return the readiness of each container, after the probes have had time to change it."""
    await asyncio.sleep(10)
    pods = (await cluster._api.client.list(PODS)).items
    return {x["name"]: x["ready"] for pod in pods for x in pod["status"]["containerStatuses"]}


async def notes(cluster: Cluster) -> dict[str, str]:
    found = await cluster.diagnose(notes=True)
    assert all(each.is_note for each in found), found
    return {each.kind: each.cause for each in found}


@cluster_of("flannel", system_pods=True)
async def test_flanneld_serves_its_health_in_a_system_pod(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(flannel(9099))
    assert (await ready(cluster))["kube-flannel"]
    assert await notes(cluster) == {}
    async with cluster.hang("node-0/flanneld"):
        assert not (await ready(cluster))["kube-flannel"]
    assert (await ready(cluster))["kube-flannel"]

    await cluster.apply(flannel("http"))
    assert not (await ready(cluster))["kube-flannel"]
    assert "-healthz-port" in (await cluster.diagnose())[0].cause


@pytest.mark.parametrize(
    ("container", "daemon", "other"),
    [
        pytest.param("kube-flannel", "flanneld", "calico", marks=cluster_of("flannel")),
        pytest.param("calico-node", "felix", "flannel", marks=cluster_of("calico")),
    ],
)
async def test_only_the_running_network_becomes_ready_without_system_pods(
    podwire_cluster: Cluster, container: str, daemon: str, other: str
) -> None:
    cluster, is_calico = podwire_cluster, other == "flannel"
    everything = {"kube-flannel": not is_calico, "calico-node": is_calico, "main": is_calico}
    await cluster.apply([*flannel(9099), *calico()])
    assert await ready(cluster) == everything
    problem, note = await cluster.diagnose(notes=True)
    assert (problem.kind, problem.is_note) == ("network-idle", False)
    assert f"{other} does not run" in problem.cause
    assert f"--network {other}" in problem.remedy
    assert "does not follow this manifest" in note.cause
    async with cluster.crash(f"node-0/{daemon}"):
        assert await ready(cluster) == everything | {container: False}
    assert await ready(cluster) == everything


def ingress_nginx_role() -> list[Any]:
    """Give the default account the permissions of the manifest's controller and jobs."""
    group, read = "rbac.authorization.k8s.io", "get list watch"
    rules = [
        {"apiGroups": [api_group], "resources": resources.split(), "verbs": verbs.split()}
        for api_group, resources, verbs in (
            ("", "configmaps endpoints namespaces nodes pods secrets services", read),
            ("", "events", "create patch"),
            ("", "secrets", "create"),
            ("networking.k8s.io", "ingresses ingressclasses", read),
            ("networking.k8s.io", "ingresses/status", "update"),
            ("discovery.k8s.io", "endpointslices", read),
            ("admissionregistration.k8s.io", "validatingwebhookconfigurations", "get update"),
        )
    ]
    common = {"apiVersion": f"{group}/v1", "metadata": {"name": "own"}}
    binding = {
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": "own"},
        "subjects": [{"kind": "ServiceAccount", "name": "default", "namespace": "default"}],
    }
    return [
        {**common, "kind": "ClusterRole", "rules": rules},
        {**common, "kind": "ClusterRoleBinding", **binding},
    ]


def ingress_nginx() -> list[Any]:
    def job(*args: str) -> Any:
        image = "registry.k8s.io/ingress-nginx/kube-webhook-certgen:v1.6.9"
        words = [*args, "--namespace", "default", "--secret-name=admission"]
        main = {"name": "job", "image": image, "args": words}
        return workload("Job", args[0], "default", main, restartPolicy="OnFailure")

    main = {
        "name": "controller",
        "image": "registry.k8s.io/ingress-nginx/controller:v1.15.1",
        "args": [
            "--validating-webhook=:8443",
            "--validating-webhook-certificate=/tls/cert",
            "--validating-webhook-key=/tls/key",
            "--controller-class=example.test/own",
        ],
        "volumeMounts": [{"name": "tls", "mountPath": "/tls"}],
    }
    volumes = [{"name": "tls", "secret": {"secretName": "admission"}}]
    ports = [{"name": "a", "port": 443, "targetPort": 8443}, {"name": "b", "port": 80}]
    rule = {"apiGroups": ["*"], "apiVersions": ["v1"], "resources": ["ingresses"]}
    hook = {
        "name": "validate.example.test",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "failurePolicy": "Ignore",
        "clientConfig": {"service": {"name": "own", "namespace": "default"}},
        "rules": [rule | {"operations": ["CREATE", "UPDATE"]}],
    }
    others = {
        "v1/Service": {"spec": {"selector": {"k8s-app": "own"}, "ports": ports}},
        "networking.k8s.io/v1/IngressClass": {"spec": {"controller": "example.test/own"}},
        "admissionregistration.k8s.io/v1/ValidatingWebhookConfiguration": {"webhooks": [hook]},
    }
    return [
        workload("Deployment", "own", "default", main, volumes=volumes),
        job("patch", "--webhook-name=own", "--patch-mutating=false", "--patch-failure-policy=Fail"),
        job("create", "--host=own,own.default.svc"),
        *(
            {"apiVersion": version, "kind": kind, "metadata": {"name": "own"}, **fields}
            for key, fields in others.items()
            for version, _, kind in [key.rpartition("/")]
        ),
    ]


def ingress(name: str, path: str, class_name: str = "own", **annotations: str) -> Any:
    backend = {"service": {"name": "own", "port": {"number": 80}}}
    paths = [{"path": path, "pathType": "Prefix", "backend": backend}]
    named = {f"nginx.ingress.kubernetes.io/{key}": text for key, text in annotations.items()}
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": {"name": name, "annotations": named},
        "spec": {"ingressClassName": class_name, "rules": [{"http": {"paths": paths}}]},
    }


@cluster_of("flannel")
async def test_the_ingress_webhook_gets_its_certificate_and_validates(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await cluster.apply([*ingress_nginx_role(), *ingress_nginx()])
    for name in ("job/create", "job/patch", "deployment/own"):
        await cluster.wait(name, timeout=300)
    authority = (await cluster.get("secret/admission"))["data"]["ca"]
    assert b"BEGIN CERTIFICATE" in base64.b64decode(authority)
    (hook,) = (await cluster.get("validatingwebhookconfiguration/own"))["webhooks"]
    assert (hook["clientConfig"]["caBundle"], hook["failurePolicy"]) == (authority, "Fail")

    await cluster.apply(ingress("first", "/a"))
    await cluster.apply(ingress("first", "/a", **{"permanent-redirect": "http://moved.test/"}))
    await asyncio.sleep(5)
    address = (await cluster.get("service/own"))["spec"]["clusterIP"]
    assert "moved.test" in (await cluster.exec("node-0", "curl", "-si", f"{address}/a")).stdout
    for rejected, message in (
        (ingress("second", "/a"), "already defined in ingress default/first"),
        (ingress("second", "/b(.*)"), "cannot be used with pathType Prefix"),
        (ingress("second", "/b", **{"server-snippet": ""}), "Snippet directives are disabled"),
    ):
        with pytest.raises(ApiError, match=message):
            await cluster.apply(rejected)
    assert await recent_denials(cluster._api.client) == []
    await cluster.apply([ingress("canary", "/a", canary="true"), ingress("foreign", "/a", "other")])
