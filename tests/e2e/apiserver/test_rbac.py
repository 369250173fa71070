"""A cluster with RBAC, as seen by its administrator, a developer, a pod and its components."""

from __future__ import annotations

import base64
import json
import os
import re
from typing import TYPE_CHECKING

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.x509.oid import NameOID

from podwire.emulator.base.tls.certificates import make_key
from tests.support.harness import Podwire, wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

POD = """
apiVersion: v1
kind: Pod
metadata: {name: robot, namespace: shop}
spec:
  serviceAccountName: robot
  containers:
  - name: c
    image: nicolaka/netshoot
    command: [sleep, 1d]
    env: [{name: KEY, valueFrom: {secretKeyRef: {name: key, key: word}}}]
"""
# A sidecar for every pod of a namespace, of an image that a ConfigMap names, and a label.
SIDECAR = """
apiVersion: v1
kind: ConfigMap
metadata: {name: sidecar, namespace: shop}
data: {image: nginx}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: sidecar.example.com}
spec:
  paramKind: {apiVersion: v1, kind: ConfigMap}
  matchConstraints:
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  matchConditions:
  - name: has-none
    expression: '!object.spec.?initContainers.orValue([]).exists(c, c.name == "mesh-proxy")'
  reinvocationPolicy: IfNeeded
  mutations:
  - patchType: ApplyConfiguration
    applyConfiguration:
      expression: >
        Object{
          spec: Object.spec{
            initContainers: [
              Object.spec.initContainers{
                name: "mesh-proxy",
                image: params.data.image,
                restartPolicy: "Always"
              }
            ]
          }
        }
  - patchType: JSONPatch
    jsonPatch:
      expression: >
        [
          JSONPatch{
            op: "add",
            path: "/metadata/labels/" + jsonpatch.escapeKey("example.com/by"),
            value: request.userInfo.username.split(":")[0]
          }
        ]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: sidecar.example.com}
spec:
  policyName: sidecar.example.com
  paramRef: {name: sidecar, parameterNotFoundAction: Deny}
  matchResources: {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}}
"""
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
DEVELOPER = ("--as", "dora", "--as-group", "developers", "-n", "shop")


@pytest.fixture(scope="module")
def cluster(home: Path) -> Iterator[Podwire]:
    """Calico's daemons call the API server, and so does cluster DNS."""
    podwire = Podwire(home, f"r{os.getpid()}")
    podwire.dns = True
    options = ("--rbac", "--network", "calico", "--nodes", "2", "--detach", "--with-parent")
    # Its Services are those of nftables.
    podwire.podwire("up", *options, "-", stdin="kubeProxy: {mode: nftables}")
    podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
    kubectl = podwire.kubectl
    kubectl("create", "namespace", "shop")
    kubectl("create", "serviceaccount", "robot", "-n", "shop")
    kubectl("create", "secret", "generic", "key", "--from-literal=word=open", "-n", "shop")
    kubectl("apply", "-f", "-", stdin=POD)
    kubectl(
        "create", "rolebinding", "dora", "--clusterrole=edit", "--group=developers", "-n", "shop"
    )
    kubectl("wait", "--for=condition=Ready", "pod/robot", "-n", "shop", "--timeout=60s")
    yield podwire
    podwire.podwire("down")


def ask(cluster: Podwire, path: str) -> str:
    """What a pod gets from the API server."""
    script = (
        f'curl -s --cacert {ACCOUNT}/ca.crt -H "Authorization: Bearer $(cat {ACCOUNT}/token)" '
        f"https://kubernetes.default.svc{path}"
    )
    words = ("exec", "-n", "shop", "robot", "--", "sh", "-c", script)
    return cluster.kubectl(*words, check=False).out


def test_a_pod_gets_what_its_account_is_granted(cluster: Podwire) -> None:
    pods = "/api/v1/namespaces/shop/pods"
    # Names can be resolved a moment after the cluster is up.
    wait_for("an answer", lambda: ask(cluster, pods))
    assert json.loads(ask(cluster, pods))["code"] == 403
    view = ("--clusterrole=view", "--serviceaccount=shop:robot", "-n", "shop")
    cluster.kubectl("create", "rolebinding", "robot", *view)
    assert json.loads(ask(cluster, pods))["items"][0]["metadata"]["name"] == "robot"
    # An nftables rule sent it there.
    rules = cluster.node("node-0", "nft", "list", "map", "ip", "kube-proxy", "service-ips").out
    assert ". tcp . 443 : goto service-2QRHZV4L-default/kubernetes/tcp/https" in rules
    assert "KUBE-SERVICES" not in cluster.node("node-0", "iptables-save").out
    assert json.loads(ask(cluster, "/api/v1/namespaces/shop/secrets"))["code"] == 403
    assert json.loads(ask(cluster, "/api/v1/namespaces/default/pods"))["code"] == 403


def test_a_user_gets_a_certificate_and_the_granted_permissions(cluster: Podwire) -> None:
    """As Kubernetes' documentation has it."""
    key, made = cluster.home / "jane.key", cluster.home / "jane.crt"
    secret = make_key(key)
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "jane")])
    asked = x509.CertificateSigningRequestBuilder().subject_name(name).sign(secret, hashes.SHA256())
    pem = asked.public_bytes(serialization.Encoding.PEM)
    spec = {"request": base64.b64encode(pem).decode(), "usages": ["client auth"],
            "signerName": "kubernetes.io/kube-apiserver-client"}  # fmt: skip
    request = {"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest",
               "metadata": {"name": "jane"}, "spec": spec}  # fmt: skip
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps(request))
    approve = ("certificate", "approve", "jane")
    # To change the request is not enough.
    rights = ("--verb=get,update", "--resource=csr,csr/approval")
    cluster.kubectl("create", "clusterrole", "clerk", *rights)
    cluster.kubectl("create", "clusterrolebinding", "clerk", "--clusterrole=clerk", "--user=carl")
    refused = cluster.kubectl(*approve, "--as=carl", check=False)
    assert "user not permitted to approve requests with signerName" in refused.err
    cluster.kubectl(*approve)
    said = ("get", "csr", "jane", "-o", "jsonpath={.status.certificate}")
    made.write_bytes(
        base64.b64decode(wait_for("a certificate", lambda: cluster.kubectl(*said).out))
    )
    cluster.kubectl("create", "rolebinding", "jane", "--clusterrole=view", "--user=jane", "-n=shop")
    files = (f"--client-key={key}", f"--client-certificate={made}", "--embed-certs=true")
    cluster.kubectl("config", "set-credentials", "jane", *files)
    jane = ("--user=jane",)
    assert "robot" in cluster.kubectl(*jane, "get", "pods", "-n", "shop").out
    refused = cluster.kubectl(*jane, "get", "nodes", check=False)
    assert 'User "jane" cannot list resource "nodes"' in refused.err


def test_a_developer_can_work_only_in_their_namespace(cluster: Podwire) -> None:
    def dora(*argv: str, check: bool = True) -> str:
        done = cluster.kubectl(*DEVELOPER, *argv, check=check)
        return done.out + done.err

    dora("create", "deployment", "web", "--image=nginx")
    dora("scale", "deployment", "web", "--replicas=2")
    dora("rollout", "status", "deployment", "web", "--timeout=60s")
    assert "Welcome" not in dora("logs", "deployment/web")
    assert dora("exec", "robot", "--", "printenv", "KEY") == "open\n"
    dora("delete", "deployment", "web")
    for command, said in (
        (("get", "nodes"), 'nodes is forbidden: User "dora" cannot list resource "nodes" in API '
         'group "" at the cluster scope'),
        (("create", "role", "r", "--verb=get", "--resource=pods"),
         'cannot create resource "roles" in API group "rbac.authorization.k8s.io"'),
    ):  # fmt: skip
        assert said in dora(*command, check=False)
    elsewhere = cluster.kubectl("get", "pods", "-n", "default", *DEVELOPER[:4], check=False)
    assert 'in the namespace "default"' in elsewhere.err
    assert dora("auth", "can-i", "delete", "pods").strip() == "yes"
    assert dora("auth", "can-i", "get", "pods/log").strip() == "yes"
    assert dora("auth", "can-i", "delete", "namespaces", check=False).split()[0] == "no"


def test_a_policy_gives_every_pod_of_a_namespace_a_sidecar(cluster: Podwire) -> None:
    def pods(namespace: str) -> list[tuple[int, str | None]]:
        """Return the sidecars of each pod, and its creator."""
        found = cluster.get("pods", "-l", "app=mesh", "-n", namespace)["items"]
        return [
            (len(pod["spec"].get("initContainers", ())), pod["metadata"]["labels"].get(label))
            for pod in found
        ]

    label, kubectl = "example.com/by", cluster.kubectl
    kubectl("apply", "-f", "-", stdin=SIDECAR)
    for namespace in ("shop", "default"):
        kubectl("create", "deployment", "mesh", "--image=nginx", "-n", namespace)
    # The sidecar runs, or the pod would not be ready.
    kubectl("rollout", "status", "deployment/mesh", "-n", "shop", "--timeout=60s")
    kubectl("rollout", "status", "deployment/mesh", "-n", "default", "--timeout=60s")
    assert pods("shop") == [(1, "system")]
    assert pods("default") == [(0, None)]
    run = ("run", "late", "--image=nginx", "-n", "shop")
    data = '{"data": {"image": null, "picture": "nginx"}}'
    kubectl("patch", "configmap", "sidecar", "-n", "shop", "-p", data)
    failed = kubectl(*run, check=False).err
    assert failed.startswith(
        "The pods \"late\" is invalid: : policy 'sidecar.example.com' with binding "
        "'sidecar.example.com' denied request: expression 'Object{"
    )
    assert failed.endswith("resulted in error: no such key: image\n")
    kubectl("delete", "configmap", "sidecar", "-n", "shop")
    assert kubectl(*run, check=False).err == (
        "Error from server (Forbidden): policy 'sidecar.example.com' with binding "
        "'sidecar.example.com' denied request: failed to configure binding: no params found for "
        "policy binding with `Deny` parameterNotFoundAction\n"
    )
    kubectl("delete", "mutatingadmissionpolicybinding", "sidecar.example.com")
    kubectl(*run)


@pytest.mark.expected_denial("system:node:")
def test_a_kubelet_can_read_only_the_secrets_of_pods_on_its_node(cluster: Podwire) -> None:
    node = cluster.get("pod", "robot", "-n", "shop")["spec"]["nodeName"]
    for name in ("node-0", "node-1"):
        kubelet = ("--as", f"system:node:{name}", "--as-group", "system:nodes")
        done = cluster.kubectl("get", "secret", "key", "-n", "shop", *kubelet, check=False)
        assert (done.code == 0) == (name == node), done.err
        assert name == node or "no relationship found between node" in done.err
        done = cluster.kubectl("label", "node", "node-0", "a=b", *kubelet, check=False)
        assert (done.code == 0) == (name == "node-0"), done.err


@pytest.mark.expected_denial("kube-system:coredns")
def test_system_components_have_the_permissions_they_need(cluster: Podwire) -> None:
    kubectl = cluster.kubectl
    kubectl("rollout", "status", "deployment/coredns", "-n", "kube-system", "--timeout=60s")
    logs = "".join(path.read_text() for path in (cluster.home / cluster.name / "logs").iterdir())
    assert re.findall(r".*forbidden: User \"system:.*", logs) == []
    # Cluster DNS uses its service account: without its binding it sees no Services.
    kubectl("delete", "clusterrolebinding", "system:coredns")
    kubectl("rollout", "restart", "deployment/coredns", "-n", "kube-system")
    refusal = 'User "system:serviceaccount:kube-system:coredns" cannot list resource "services"'
    dns = ("logs", "-n", "kube-system", "-l", "k8s-app=kube-dns", "--prefix")
    wait_for("CoreDNS is refused", lambda: refusal in kubectl(*dns, check=False).out, within_s=40)
