"""Calico's kinds, MetalLB's, metrics and warnings under the real API server, with kubectl."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import shutil
import ssl
import subprocess
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import pytest

from podwire.agents.calico.resources import crds
from podwire.emulator.kube.metallb.definitions import DEFINITIONS as METALLB_DEFINITIONS
from tests.support.harness import Podwire, wait_for
from tests.support.other_packages import write_metadata
from tests.support.paths import ROOT
from tests.support.upstream import restarts_api_server, server_directory

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.harness import Done

pytestmark = pytest.mark.e2e

CALICO = "crd.projectcalico.org"
METRICS = "v1beta1.metrics.k8s.io"
WEB = """\
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {nodeName: node-1, terminationGracePeriodSeconds: 1, containers: [{name: web, image: nginx}]}
---
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  nodeName: node-0
  terminationGracePeriodSeconds: 1
  containers: [{name: client, image: busybox, command: [sleep, infinity]}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}
"""


@contextlib.contextmanager
def running(name: str, *import_path: Path, **fields: Any) -> Iterator[Podwire]:
    """Run a cluster with these fields of the cluster file."""
    home = Path(tempfile.mkdtemp(prefix="pw-"))
    podwire, file = Podwire(home, f"{name}{os.getpid()}"), home / "cluster.yaml"
    podwire.import_path = [*map(str, import_path)]
    file.write_text(json.dumps({"apiVersion": "podwire.dev/v1alpha1", "kind": "Cluster", **fields}))
    try:
        directory = str(server_directory())
        podwire.podwire("up", str(file), "--detach", "--with-parent", "--kubernetes", directory)
        podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
        yield podwire
    finally:
        podwire.podwire("down", check=False)
        shutil.rmtree(home, ignore_errors=True)


def apply(cluster: Podwire, manifest: Any, *options: str, check: bool = True) -> Done:
    text = manifest if isinstance(manifest, str) else json.dumps(manifest)
    return cluster.kubectl("apply", "-f", "-", *options, stdin=text, check=check)


def resource(api_version: str, kind: str, name: str, spec: Any, **metadata: Any) -> dict[str, Any]:
    metadata["name"] = name
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec}


def network_set(name: str, kind: str = "GlobalNetworkSet", **metadata: Any) -> dict[str, Any]:
    return resource(f"{CALICO}/v1", kind, name, {"nets": ["192.0.2.0/24"]}, **metadata)


def metallb(kind: str, name: str, spec: Any) -> dict[str, Any]:
    return resource("metallb.io/v1beta1", kind, name, spec, namespace="metallb-system")


def in_datastore(cluster: Podwire, *words: str) -> list[str]:
    listed = json.loads(cluster.podwire("calicoctl", "get", *words, "-o", "json").out)
    return [each["metadata"]["name"] for each in listed["items"]]


def new_namespace(cluster: Podwire, name: str) -> tuple[str, str]:
    """Create a namespace, and return kubectl's options for it once it accepts pods."""
    cluster.kubectl("create", "namespace", name)
    cluster.kubectl("-n", name, "wait", "--for=create", "serviceaccount/default")
    return "-n", name


def start_web(cluster: Podwire, namespace: str) -> tuple[str, str]:
    here = new_namespace(cluster, namespace)
    apply(cluster, WEB, *here)
    cluster.kubectl(*here, "wait", "--for=condition=Ready", "pods", "--all", "--timeout=60s")
    return here


def until_served_to_client(cluster: Podwire, here: tuple[str, str], prefix: str) -> None:
    """Wait until the Service web has an address with this prefix, which the client reaches."""
    query = ("get", "service/web", "-o", "jsonpath={.status.loadBalancer.ingress[0].ip}")
    wait_for("an address", lambda: cluster.kubectl(*here, *query).out.startswith(prefix))
    curl = ("curl", "-sm", "2", cluster.kubectl(*here, *query).out)
    wait_for("a response", lambda: "nginx" in cluster.node("client-0", *curl, check=False).out)


def test_kubectl_writes_a_policy_in_calicoctls_form(cluster: Podwire) -> None:
    policy = resource("projectcalico.org/v3", "GlobalNetworkPolicy", "own", {"selector": "has(a)"})
    assert apply(cluster, policy, "--server-side").err == ""
    listed = cluster.kubectl("get", "globalnetworkpolicies", "-o", "name").out
    assert f"globalnetworkpolicy.{CALICO}/default.own\n" in listed
    cluster.kubectl("delete", "gnp", "own")


def test_a_watch_of_kubectl_sees_what_calicoctl_writes(cluster: Podwire) -> None:
    apply(cluster, network_set("watched"))
    argv = ["kubectl", "get", "globalnetworkset/watched", "-w", "--output-watch-events"]
    with subprocess.Popen(
        [*argv, "--no-headers", "--request-timeout=60s"],
        env=cluster.env,
        stdout=subprocess.PIPE,
        text=True,
    ) as watch:
        assert watch.stdout is not None
        try:
            assert watch.stdout.readline().startswith("ADDED")
            cluster.podwire("calicoctl", "delete", "globalnetworkset", "watched")
            assert watch.stdout.readline().startswith("DELETED")
        finally:
            watch.kill()


def test_policies_of_both_kinds_are_enforced(cluster: Podwire) -> None:
    here = start_web(cluster, "policies")
    address = cluster.kubectl(*here, "get", "pod/web", "-o", "jsonpath={.status.podIP}").out

    def is_delivered() -> bool:
        return not cluster.podwire("trace", *here, "client", f"{address}:80", check=False).code

    subject = {"namespaces": {"matchLabels": {"kubernetes.io/metadata.name": "policies"}}}
    denial = {"action": "Deny", "from": [{"namespaces": {}}]}
    policies = [
        resource(f"{CALICO}/v1", "NetworkPolicy", "deny", {"types": ["Ingress"]}),
        resource(
            "policy.networking.k8s.io/v1alpha2",
            "ClusterNetworkPolicy",
            "deny",
            {"tier": "Admin", "priority": 1, "subject": subject, "ingress": [denial]},
        ),
    ]
    for policy in policies:
        wait_for("delivery", is_delivered)
        apply(cluster, policy, *here, "--server-side")
        wait_for(f"the {policy['kind']}", lambda: not is_delivered())
        cluster.kubectl("delete", *here, "-f", "-", stdin=json.dumps(policy))
    wait_for("delivery", is_delivered)
    cluster.kubectl("delete", "namespace", "policies", "--wait=false")


def test_objects_are_deleted_with_their_owner_and_their_namespace(cluster: Podwire) -> None:
    here = new_namespace(cluster, "owned")
    uid = cluster.kubectl(*here, "create", "configmap", "owner", "-o", "jsonpath={.metadata.uid}")
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid.out}
    apply(cluster, network_set("dependent", "NetworkSet", ownerReferences=[owner]), *here)
    apply(cluster, network_set("free", "NetworkSet"), *here)
    cluster.kubectl(*here, "delete", "configmap/owner")
    wait_for("the collector", lambda: in_datastore(cluster, "networksets", *here) == ["free"])
    cluster.kubectl("delete", "namespace", "owned")
    assert in_datastore(cluster, "networksets", *here) == []
    rejected = apply(cluster, network_set("late", "NetworkSet"), *here, check=False)
    assert 'namespaces "owned" not found' in rejected.err


def test_roles_policies_and_quotas_apply_to_calicos_kinds(cluster: Podwire) -> None:
    here = new_namespace(cluster, "guarded")
    as_ann = (*here, "--as", "ann")
    own = network_set("own", "NetworkSet")
    assert "Forbidden" in apply(cluster, own, *as_ann, check=False).err

    def allow(verb: str) -> None:
        sets = f"networksets.{CALICO}"
        cluster.kubectl(*here, "create", "role", verb, f"--verb=get,{verb}", f"--resource={sets}")
        cluster.kubectl(*here, "create", "rolebinding", verb, f"--role={verb}", "--user=ann")
        query = (*as_ann, "auth", "can-i", verb, sets)
        wait_for("the binding", lambda: not cluster.kubectl(*query, check=False).code)

    allow("patch")
    assert "cannot create" in apply(cluster, own, *as_ann, "--server-side", check=False).err
    allow("create")
    apply(cluster, own, *as_ann, "--server-side")

    cluster.kubectl(*here, "create", "configmap", "barred", "--from-literal=user=ann")
    rule = {"apiGroups": [CALICO], "apiVersions": ["*"], "resources": ["networksets"]}
    policy = {
        "paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
        "matchConstraints": {"resourceRules": [rule | {"operations": ["CREATE"]}]},
        "validations": [{"expression": "request.userInfo.username != params.data.user"}],
    }
    binding = {
        "policyName": "barred",
        "validationActions": ["Deny"],
        "paramRef": {"name": "barred", "parameterNotFoundAction": "Allow"},
    }
    version = "admissionregistration.k8s.io/v1"
    apply(cluster, resource(version, "ValidatingAdmissionPolicy", "barred", policy))
    apply(cluster, resource(version, "ValidatingAdmissionPolicyBinding", "barred", binding))
    second = network_set("second", "NetworkSet")
    assert "ValidatingAdmissionPolicy 'barred'" in apply(cluster, second, *as_ann, check=False).err

    cluster.kubectl(*here, "create", "quota", "sets", f"--hard=count/networksets.{CALICO}=1")
    assert "exceeded quota" in apply(cluster, second, *here, check=False).err


def test_a_users_webhook_is_called_for_calicos_kinds(cluster: Podwire) -> None:
    rule = {"apiGroups": [CALICO], "apiVersions": ["*"], "operations": ["CREATE"]}
    hook = {
        "name": "sets.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "clientConfig": {"service": {"namespace": "default", "name": "nobody"}},
        "rules": [rule | {"resources": ["globalnetworksets"]}],
    }
    cluster.kubectl("create", "service", "clusterip", "nobody", "--tcp=443")
    configuration = {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "sets"},
        "webhooks": [hook],
    }
    apply(cluster, configuration)
    rejected = apply(cluster, network_set("hooked"), check=False)
    cluster.kubectl("delete", "validatingwebhookconfiguration/sets", "service/nobody")
    assert 'no endpoints available for service "nobody"' in rejected.err


def test_a_users_definitions_replace_add_and_remove_kinds(cluster: Podwire) -> None:
    apply(cluster, network_set("kept"))
    replacement = crds.definition("GlobalNetworkSet", "globalnetworksets")
    replacement["spec"]["names"]["shortNames"] = ["gns"]
    replacement["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["description"] = "Mine."
    apply(cluster, replacement, "--server-side")
    wait_for("the short name", lambda: "gns" in cluster.kubectl("api-resources").out, 30)
    assert "kept" in cluster.kubectl("get", "gns").out

    apply(cluster, crds.definition("CalicoNodeStatus", "caliconodestatuses"))
    wait_for("the new kind", lambda: "caliconodestatuses" in cluster.kubectl("api-resources").out)
    assert "No resources" in cluster.kubectl("get", "caliconodestatuses").err

    cluster.kubectl("delete", f"crd/globalnetworksets.{CALICO}")
    wait_for("its objects", lambda: in_datastore(cluster, "globalnetworksets") == [])
    apply(cluster, network_set("still-served"))


def test_blocks_are_served_read_only(cluster: Podwire) -> None:
    assert "affinity: host:node-1" in cluster.kubectl("get", "ipamblocks", "-o", "yaml").out
    assert "confirmed" in cluster.kubectl("describe", "blockaffinities").out
    assert "are read-only" in cluster.kubectl("delete", "ipamblocks", "--all", check=False).err


def test_no_write_is_lost_while_the_api_service_is_missing(cluster: Podwire) -> None:
    for number in range(3):
        name = f"during-{number}"
        cluster.kubectl("delete", "apiservice", f"v1.{CALICO}", "--wait=false")
        reservation = resource(f"{CALICO}/v1", "IPReservation", name, {"reservedCIDRs": []})
        wait_for("a write", lambda obj=reservation: not apply(cluster, obj, check=False).code)
        assert name in in_datastore(cluster, "ipreservations")


def connect_to_listener(cluster: Podwire, certificate: str) -> http.client.HTTPSConnection:
    configuration = cluster.get("validatingwebhookconfiguration", "podwire")
    url = urlsplit(configuration["webhooks"][0]["clientConfig"]["url"])
    pki = Path(cluster.home, cluster.name, "pki")
    context = ssl.create_default_context(cafile=pki / "ca.crt")
    if certificate:
        context.load_cert_chain(pki / f"{certificate}.crt", pki / f"{certificate}.key")
    return http.client.HTTPSConnection(url.netloc, timeout=60, context=context)


def listener_status(cluster: Podwire, certificate: str) -> int:
    with contextlib.closing(connect_to_listener(cluster, certificate)) as connection:
        connection.request("GET", f"/apis/{CALICO}/v1/ippools", headers={"X-Remote-User": "a"})
        return connection.getresponse().status


def test_the_listener_serves_only_the_api_server(cluster: Podwire) -> None:
    assert listener_status(cluster, "front-proxy-client") == 200
    assert listener_status(cluster, "") == 401
    with pytest.raises((ssl.SSLError, ConnectionError)):
        listener_status(cluster, "admin")


def test_an_abandoned_request_logs_no_traceback(cluster: Podwire) -> None:
    with contextlib.closing(connect_to_listener(cluster, "front-proxy-client")) as connection:
        connection.request("POST", "/audit", b"{", {"Content-Length": "2"})
        # Once a later request is served, the listener is waiting for the rest of the body.
        assert listener_status(cluster, "front-proxy-client") == 200
    assert listener_status(cluster, "front-proxy-client") == 200
    assert "Traceback" not in cluster.podwire("logs", "controlplane").out


@restarts_api_server
def test_the_apis_need_no_node_and_survive_a_restart(cluster: Podwire) -> None:
    here = new_namespace(cluster, "alone")
    apply(cluster, network_set("before", "NetworkSet"), *here)
    cluster.podwire("crash", "controlplane")
    cluster.podwire("calicoctl", "delete", "networkset", "before", *here)
    cluster.podwire("heal")
    for node in ("node-0", "node-1"):
        cluster.podwire("crash", node)
    try:
        # The API server is ready before it has read the aggregated APIs' discovery, and repeats a
        # failed attempt only after a minute.
        wait_for("discovery", lambda: not cluster.kubectl("api-resources", check=False).err, 120)
        apply(cluster, network_set("after", "NetworkSet"), *here)
        listed = cluster.kubectl(*here, "get", "networksets", "-o", "name").out
        assert listed == f"networkset.{CALICO}/after\n"
        cluster.kubectl("delete", "namespace", "alone", "--timeout=60s")
    finally:
        cluster.podwire("heal")


def test_the_real_autoscaler_reads_metrics(cluster: Podwire) -> None:
    here = new_namespace(cluster, "scaled")
    container = {"name": "web", "image": "nginx", "resources": {"requests": {"memory": "1Ki"}}}
    template = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container]}}
    spec = {"selector": {"matchLabels": {"app": "web"}}, "template": template}
    apply(cluster, resource("apps/v1", "Deployment", "web", spec), *here)
    wait_for("metrics", lambda: "web-" in cluster.kubectl(*here, "top", "pods", check=False).out)
    target = {"name": "memory", "target": {"type": "Utilization", "averageUtilization": 50}}
    scaling = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
        "maxReplicas": 2,
        "metrics": [{"type": "Resource", "resource": target}],
    }
    apply(cluster, resource("autoscaling/v2", "HorizontalPodAutoscaler", "web", scaling), *here)
    scaled = "--for=jsonpath={.spec.replicas}=2"
    cluster.kubectl(*here, "wait", scaled, "deployment/web", "--timeout=60s")

    cluster.kubectl(*here, "create", "rolebinding", "view", "--clusterrole=view", "--user=ann")
    as_viewer = (*here, "--as", "ann", "top", "pods")
    wait_for("the role", lambda: "web-" in cluster.kubectl(*as_viewer, check=False).out)


def _installed_peers() -> dict[str, Any]:
    """Return a definition like MetalLB's own, with an older version and a conversion webhook."""
    spec = json.loads(json.dumps(METALLB_DEFINITIONS[-1]["spec"]))
    spec["versions"].append(spec["versions"][0] | {"name": "v1beta1", "storage": False})
    service = {"name": "metallb-webhook-service", "namespace": "metallb-system"}
    webhook = {"conversionReviewVersions": ["v1"], "clientConfig": {"service": service}}
    spec["conversion"] = {"strategy": "Webhook", "webhook": webhook}
    name = "bgppeers.metallb.io"
    return resource("apiextensions.k8s.io/v1", "CustomResourceDefinition", name, spec)


_METALLBS_WEBHOOK = """\
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: metallb-webhook-configuration}
webhooks:
- name: ipaddresspoolvalidationwebhook.metallb.io
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {service: {name: metallb-webhook-service, namespace: metallb-system}}
  rules: [{apiGroups: [metallb.io], apiVersions: ["*"], operations: ["*"], resources: ["*"]}]
"""


def test_a_client_reaches_a_users_pool_with_an_installation_of_metallb(cluster: Podwire) -> None:
    here = start_web(cluster, "flat")
    until_served_to_client(cluster, here, "172.17.7.")

    # Applied twice, as by an upgrade: the control plane's changes must cause no conflict.
    for number in (5, 6):
        apply(cluster, _installed_peers(), "--server-side")
        apply(cluster, _METALLBS_WEBHOOK, "--server-side")
        pool = metallb("IPAddressPool", "own", {"addresses": [f"172.17.{number}.8/29"]})
        wait_for("the pool", lambda pool=pool: not apply(cluster, pool, check=False).code)
        peer = metallb("BGPPeer", "old", {"myASN": 1, "peerASN": 2, "peerAddress": "10.9.9.9"})
        wait_for("the peer", lambda peer=peer: not apply(cluster, peer, check=False).code)
    apply(cluster, metallb("L2Advertisement", "own", {}))
    until_served_to_client(cluster, here, "172.17.6.")

    cluster.kubectl("delete", "crd/ipaddresspools.metallb.io", "namespace/metallb-system")
    until_served_to_client(cluster, here, "172.17.7.")
    wait_for("the restored kind", lambda: not apply(cluster, pool, check=False).code)
    apply(cluster, metallb("L2Advertisement", "own", {}))
    until_served_to_client(cluster, here, "172.17.6.")
    cluster.kubectl("delete", "validatingwebhookconfiguration/metallb-webhook-configuration")
    cluster.kubectl("delete", "-n", "metallb-system", "l2advertisement/own", "ipaddresspool/own")
    cluster.kubectl(*here, "delete", "service/web")


@pytest.mark.thorough(
    repeats="tests/e2e/cli/test_kind_parity.py::test_metrics_need_the_api_service_of_metrics_server"
)
def test_metrics_need_an_installation_of_metrics_server_without_the_add_on() -> None:
    with running("flat", nodes=1, addons={"metrics": False}) as cluster:
        new_namespace(cluster, "flat")
        assert "Metrics API not available" in cluster.kubectl("top", "nodes", check=False).err
        spec = {
            "group": "metrics.k8s.io",
            "version": "v1beta1",
            "groupPriorityMinimum": 100,
            "versionPriority": 100,
            "insecureSkipTLSVerify": True,
            "service": {"namespace": "kube-system", "name": "metrics-server"},
        }
        for _ in range(2):
            registration = resource("apiregistration.k8s.io/v1", "APIService", METRICS, spec)
            apply(cluster, registration, "--server-side")
            wait_for("top", lambda: "node-0" in cluster.kubectl("top", "nodes", check=False).out)
        cluster.kubectl("delete", "apiservice", METRICS)
        cluster.kubectl("delete", "namespace", "flat", "--timeout=60s")
        assert METRICS not in cluster.kubectl("get", "apiservices").out


@pytest.mark.thorough(repeats="test_a_client_reaches_a_users_pool_with_an_installation_of_metallb")
def test_calico_announces_a_load_balancer_to_the_racks() -> None:
    network = {"type": "calico"}
    with running("calico", nodes=2, racks=2, clients=1, rbac=True, network=network) as cluster:
        until_served_to_client(cluster, start_web(cluster, "balanced"), "198.51.100.")
        assert cluster.podwire("diagnose").code == 0


@pytest.mark.thorough(repeats="test_a_client_reaches_a_users_pool_with_an_installation_of_metallb")
def test_the_speaker_announces_a_users_pool_by_bgp() -> None:
    with running("bgp", nodes=2, racks=1, clients=1, rbac=True) as cluster:
        here = start_web(cluster, "routed")
        until_served_to_client(cluster, here, "198.51.100.")
        apply(cluster, metallb("IPAddressPool", "own", {"addresses": ["192.0.2.8/29"]}))
        apply(cluster, metallb("BGPAdvertisement", "own", {}))
        until_served_to_client(cluster, here, "192.0.2.")


@pytest.mark.thorough(
    repeats="tests/upstream/test_shared_cluster.py::"
    "test_the_api_and_calicoctl_share_calicos_objects"
)
def test_another_packages_network_has_its_kinds_and_admission(tmp_path: Path) -> None:
    entry_points = {"podwire.networks": {"lanes": "tests.upstream.network_with_kinds:WithKinds"}}
    path = (ROOT, ROOT / "examples/own-network", write_metadata(tmp_path, "lanes", entry_points))
    with running("lanes", *path, nodes=1, network={"type": "lanes"}) as cluster:
        stored_as = {"plain.example.com": "plain.example.com/v1", "stored.example.com": "lanes/v7"}
        for group, version in stored_as.items():
            first = apply(cluster, resource(f"{group}/v1", "Lane", "first", {}))
            assert first.err == f"Warning: seen as {version}\n"
            second = apply(cluster, resource(f"{group}/v1", "Lane", "second", {}), check=False)
            assert 'Invalid value: "second": there is a lane already' in second.err
