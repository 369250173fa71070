"""A cluster in which the user has applied a network's manifest keeps working after an upgrade."""

from __future__ import annotations

import json

import pytest

from tests.released.checkout import THIS, Checkout, export
from tests.support.cluster.network_manifests import calico
from tests.support.harness import wait_for

pytestmark = pytest.mark.e2e


@pytest.mark.thorough("0.7.0")
@pytest.mark.parametrize("commit", ["84be28f3", "7a8b8012"], ids=["0.6.0", "0.7.0"])
def test_calico_with_the_vxlan_manifest_connects_its_pods(
    commit: str, tmp_path_factory: pytest.TempPathFactory
) -> None:
    room = tmp_path_factory.mktemp("pw")
    old, new = Checkout(export(commit), room), Checkout(THIS, room)
    config, _, daemon_set = calico(CALICO_IPV4POOL_IPIP="Never", CALICO_IPV4POOL_VXLAN="Always")
    config["data"]["calico_backend"] = "vxlan"
    labels = {"k8s-app": "calico-node"}
    daemon_set["spec"]["selector"] = {"matchLabels": labels}
    daemon_set["spec"]["template"]["metadata"] = {"labels": labels}
    variables = daemon_set["spec"]["template"]["spec"]["containers"][0]["env"]
    variables.append({"name": "DATASTORE_TYPE", "value": "kubernetes"})
    old.podwire("up", "--network=calico", "--system-pods", "--nodes=2", "--no-dns", "--detach")
    try:
        kubectl = ("kubectl", "--kubeconfig", str(new.home / "podwire/kubeconfig"))
        manifest = {"apiVersion": "v1", "kind": "List", "items": [config, daemon_set]}
        new.run(*kubectl, "apply", "-f", "-", stdin=json.dumps(manifest))
        for number in range(2):
            place = json.dumps({"spec": {"nodeName": f"node-{number}"}})
            new.run(*kubectl, "run", f"web-{number}", "--image=nginx", f"--overrides={place}")
        new.run(*kubectl, "wait", "--for=condition=Ready", "pods", "--all")
        new.podwire("stop")
        new.podwire("start")

        def uses_vxlan() -> bool:
            done = new.attempt("trace", "web-0", "web-1:80")
            return done.code == 0 and "vxlan.calico" in done.out

        wait_for("the pods reach each other through VXLAN", uses_vxlan)
    finally:
        new.podwire("down")
