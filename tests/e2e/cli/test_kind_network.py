"""Stock kubectl and helm install Calico on a cluster of kind that has the built-in one."""

from __future__ import annotations

import os
import shutil
from typing import TYPE_CHECKING

import pytest

from tests.support.client_versions import fetched
from tests.support.harness import Podwire, wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e
HELMS = fetched("helm")
CONFIG = (
    "{kind: Cluster, apiVersion: kind.x-k8s.io/v1alpha4, networking: {disableDefaultCNI: true}}"
)
CONFIG_MAP = """
apiVersion: v1
kind: ConfigMap
metadata: {name: calico-config, namespace: kube-system}
data: {calico_backend: bird, typha_service_name: none, veth_mtu: "1400"}
"""
DAEMON_SET = """
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: calico-node, namespace: kube-system}
spec:
  selector: {matchLabels: {k8s-app: calico-node}}
  template:
    metadata: {labels: {k8s-app: calico-node}}
    spec:
      hostNetwork: true
      containers:
      - name: calico-node
        image: calico/node
        env: [{name: CALICO_IPV4POOL_CIDR, value: 10.48.0.0/16}]
"""


@pytest.fixture(scope="module")
def kind(home: Path) -> Iterator[Podwire]:
    podwire = Podwire(home, f"own{os.getpid()}")
    if shutil.which("kubectl", path=podwire.env["PATH"]) is None:
        pytest.skip("kubectl is not installed")
    podwire.env["KUBECONFIG"] = str(home / "config")
    name = podwire.name
    try:
        podwire.subcommand("kind", "create", "cluster", "-n", name, "--config", "-", stdin=CONFIG)
        yield podwire
    finally:
        podwire.subcommand("kind", "delete", "cluster", "-n", name)


def test_kubectl_applies_without_a_warning(kind: Podwire) -> None:
    done = kind.run(["kubectl", "apply", "-f", "-"], stdin=CONFIG_MAP)
    assert (done.out, done.err) == ("configmap/calico-config configured\n", "")
    assert "labels" not in kind.get("configmap/calico-config", "-n", "kube-system")["metadata"]
    assert kind.run(["kubectl", "apply", "-f", "-"], stdin=CONFIG_MAP).out.endswith("unchanged\n")


@pytest.mark.skipif(not HELMS, reason="no helm: python -m tests.support.client_versions fetches it")
def test_helm_installs_and_dns_moves_to_its_range(kind: Podwire, tmp_path: Path) -> None:
    (tmp_path / "templates").mkdir()
    (tmp_path / "templates" / "node.yaml").write_text(DAEMON_SET)
    (tmp_path / "Chart.yaml").write_text("{apiVersion: v2, name: calico, version: 1.0.0}")
    kind.run([HELMS[max(HELMS)], "install", "calico", str(tmp_path)])

    def has_moved() -> bool:
        pods = kind.get("pods", "-n", "kube-system", "-l", "k8s-app=kube-dns")["items"]
        return {each["status"].get("podIP", "")[:6] for each in pods} == {"10.48."}

    wait_for("CoreDNS has addresses of the new pool", has_moved)
