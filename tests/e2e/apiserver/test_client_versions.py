"""A typical workflow with each installed version of kubectl and helm; ``make clients`` runs all."""

from __future__ import annotations

import json
import re
import subprocess
import urllib.request
from typing import TYPE_CHECKING

import pytest

from tests.support.apiserver.api_servers import KUBECTLS
from tests.support.client_versions import fetched

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.harness import Podwire

pytestmark = pytest.mark.e2e
VERSIONS = {name: KUBECTLS[name] for name in ("1.20", "bundled") if name in KUBECTLS}
VERSIONS |= fetched("kubectl")
HELMS = fetched("helm")
WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: nginx}]}
"""


@pytest.mark.parametrize("version", VERSIONS)
def test_kubectl_deploys_and_reaches_into_pods(cluster: Podwire, version: str) -> None:
    namespace = f"kubectl-{version.replace('.', '-')}"
    program = [VERSIONS[version], f"--namespace={namespace}"]

    def kubectl(*words: str, stdin: str | None = None) -> str:
        return cluster.run([*program, *words], stdin=stdin).out

    kubectl("create", "namespace", namespace)
    assert kubectl("apply", "-f", "-", stdin=WEB) == "deployment.apps/web created\n"
    assert "successfully rolled out" in kubectl("rollout", "status", "deployment/web")
    assert re.search(r"web-\S+ +1/1 +Running +0 ", kubectl("get", "pods"))
    assert kubectl("exec", "-i", "deploy/web", "--", "cat", stdin="hello\n") == "hello\n"
    forward = [*program, "port-forward", "deploy/web", ":80"]
    with subprocess.Popen(forward, env=cluster.env, stdout=subprocess.PIPE, text=True) as process:
        try:
            address = process.stdout.readline().split()[2]
            direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            with direct.open(f"http://{address}/", timeout=30) as answer:
                assert b"Welcome to nginx" in answer.read()
        finally:
            process.terminate()
    assert '"GET / HTTP/1.1" 200' in kubectl("logs", "deploy/web")
    assert kubectl("delete", "deployment", "web").startswith('deployment.apps "web" deleted')


@pytest.mark.skipif(not HELMS, reason="no helm: python -m tests.support.client_versions fetches it")
@pytest.mark.parametrize("version", HELMS)
def test_helm_installs_upgrades_and_rolls_back_its_own_chart(
    cluster: Podwire, version: str, tmp_path: Path
) -> None:
    namespace, chart = f"helm-{version}", str(tmp_path / "shop")

    def helm(*words: str) -> str:
        return cluster.run([HELMS[version], f"--namespace={namespace}", *words]).out

    def replicas() -> list[int]:
        found = cluster.get("deployments", "-n", namespace)["items"]
        return [each["spec"]["replicas"] for each in found]

    helm("create", chart)
    assert "STATUS: deployed" in helm("install", "shop", chart, "--create-namespace", "--wait")
    (pod,) = cluster.get("pods", "-n", namespace)["items"]
    assert pod["status"]["containerStatuses"][0]["ready"]
    helm("upgrade", "shop", chart, "--set=replicaCount=2")
    assert replicas() == [2]
    helm("rollback", "shop", "1")
    assert replicas() == [1]
    history = json.loads(helm("history", "shop", "-o", "json"))
    assert [each["status"] for each in history] == ["superseded", "superseded", "deployed"]
    helm("uninstall", "shop")
    assert replicas() == []
