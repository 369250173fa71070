"""The Helm chart, with the real helm and the real kube-apiserver.  No pod runs here.

``make test-chart`` runs the chart on a real Kubernetes.
"""

from __future__ import annotations

import base64
import json
import os
import shutil
import subprocess
import tomllib
from typing import TYPE_CHECKING, Any, Final

import pytest
import yaml

from podwire.agents import networks
from podwire.cli.main import complete_parser
from podwire.cluster.spec.default_networks import SPANNING_NODES
from tests.support.apiserver.api_servers import TOKEN
from tests.support.apiserver.real_apiserver import Client, real_api_server, why_missing
from tests.support.client_versions import fetched
from tests.support.documented_commands import read_section
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

HELM: Final = fetched("helm").get("4", "")
CHART: Final = str(ROOT / "chart")
NAMESPACE: Final = "strict"
# The cluster file for 10,000 nodes.
LARGE_RANGES: Final = (ROOT / "docs/machines.md").read_text().split("```yaml\n")[1].split("```")[0]
EVERYTHING: Final = {
    "network": "calico",
    "clusterFile": "name: big\ndns: false\n",
    "image": {"repository": "registry.example/podwire", "tag": 20260101, "pullPolicy": "Always"},
    "imagePullSecrets": [{"name": "registry"}],
    "existingSecret": "mine",
    "service": {"type": "NodePort", "port": 7000, "nodePort": 30444, "annotations": {"a": "b"}},
    "persistence": {"enabled": False},
    "etcd": {
        "endpoints": ["https://etcd-0:2379", "https://etcd-1:2379"],
        "caSecret": "ca",
        "clientSecret": "client",
        "userSecret": "user",
    },
    "runAsUser": 1000680000,
    "first": {"resources": {"limits": {"memory": "100M"}}, "nodeSelector": {"disk": "ssd"}},
    "machine": {"tolerations": [{"operator": "Exists"}], "podAnnotations": {"c": "d"}},
}

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not HELM, reason="helm was not fetched")]


class Helm:
    """helm with its own home, and no cluster until ``connect``."""

    def __init__(self, home: os.PathLike[str]) -> None:
        self.env = {"HOME": os.fspath(home), "KUBECONFIG": os.path.join(home, "kubeconfig")}

    def run(self, *argv: str, values: object = None) -> subprocess.CompletedProcess[str]:
        command = [HELM, *argv, "--namespace", NAMESPACE, "--values", "-"]
        text = json.dumps(values or {})
        return subprocess.run(
            command, env=self.env, input=text, capture_output=True, text=True, timeout=120
        )

    def render(self, values: object = None) -> dict[str, Any]:
        """The objects by ``KIND/NAME``."""
        done = self.run("template", "lab", CHART, values=values)
        assert done.returncode == 0, done.stderr
        objects = filter(None, yaml.safe_load_all(done.stdout))
        return {f"{each['kind']}/{each['metadata']['name']}": each for each in objects}

    def connect(self, server: Client) -> None:
        cluster = {"server": f"https://127.0.0.1:{server.port}", "certificate-authority": server.ca}
        config = {
            "clusters": [{"name": "real", "cluster": cluster}],
            "users": [{"name": "tester", "user": {"token": TOKEN}}],
            "contexts": [{"name": "real", "context": {"cluster": "real", "user": "tester"}}],
            "current-context": "real",
        }
        with open(self.env["KUBECONFIG"], "w") as file:
            json.dump(config, file)


@pytest.fixture(scope="module")
def helm(tmp_path_factory: pytest.TempPathFactory) -> Helm:
    return Helm(tmp_path_factory.mktemp("helm"))


@pytest.fixture(scope="module")
def server(helm: Helm, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Client]:
    """An API server with a namespace that enforces the restricted Pod Security Standard."""
    if why_missing():
        pytest.skip(why_missing())
    with real_api_server(tmp_path_factory.mktemp("server")) as client:
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        namespace = {"metadata": {"name": NAMESPACE, "labels": labels}}
        assert client.send("POST", "/api/v1/namespaces", namespace).status == 201
        accounts = f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts"
        assert client.send("POST", accounts, {"metadata": {"name": "default"}}).status == 201
        helm.connect(client)
        yield client


def container(workload: dict[str, Any]) -> dict[str, Any]:
    (only,) = workload["spec"]["template"]["spec"]["containers"]
    return dict(only)


def test_it_passes_lint_and_matches_this_release(helm: Helm) -> None:
    done = helm.run("lint", "--strict", CHART)
    assert done.returncode == 0, done.stdout
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    chart = yaml.safe_load((ROOT / "chart/Chart.yaml").read_text())
    assert chart["appVersion"] == project["version"]
    assert chart["version"] == project["version"].replace(".dev", "-dev")
    schema = json.loads((ROOT / "chart/values.schema.json").read_text())
    assert set(schema["properties"]["network"]["enum"]) == {"", *networks.NAMES}


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"nodePerMachine": 3}, "nodePerMachine"),
        ({"machine": {"resources": {"request": {}}}}, "request"),
        ({"machines": -1}, "machines"),
        ({"network": "flanel"}, "network"),
        ({"network": "weave", "machines": 21}, "at most 200 nodes"),
        ({"machines": SPANNING_NODES // 10 + 1}, f"fit {SPANNING_NODES} nodes"),
        ({"etcd": {"userSecret": "user"}}, "etcd.userSecret needs etcd.endpoints"),
        ({"clusterFile": "cluster.yaml"}, "--set-file"),
        ({"clusterFile": "nodes: 3"}, "nodesPerMachine"),
        ({"clusterFile": "network: {type: weave}", "machines": 21}, "at most 200 nodes"),
        ({"clusterFile": "network: weave", "machines": 21}, "at most 200 nodes"),
        ({"clusterFile": "network: {type: calico}", "machines": 300}, "fit 2000 nodes"),
        ({"clusterFile": "network: {podCIDR: 10.244.0.0/16}", "machines": 26}, "too small"),
        ({"clusterFile": "nodeNetwork: {cidr: 172.17.4.0/24}", "machines": 6}, "too small"),
        ({"clusterFile": "netwrk: calico"}, "unknown field netwrk"),
        ({"clusterFile": "name: Lab_1"}, 'invalid name "Lab_1": it must match'),
        ({"clusterFile": f"name: {'a' * 41}"}, "at most 40 characters"),
        ({"clusterFile": "network: {type: falnnel}"}, "unknown network falnnel"),
        ({"clusterFile": "network: falnnel"}, "unknown network falnnel"),
        ({"clusterFile": "network: {backend: udp}"}, "use one of vxlan, host-gw"),
        ({"clusterFile": "network: {blockSize: 26}"}, "unknown field network.blockSize"),
        ({"clusterFile": "network: {blockSize: 8}", "network": "calico"}, "the minimum is 20"),
        ({"clusterFile": "rbac: maybe"}, "of the type boolean"),
        ({"clusterFile": "clients: 1.5"}, "of the type integer"),
        ({"clusterFile": "clients: 101"}, "the maximum is 100"),
        ({"clusterFile": "zones: {delay: 1ms}"}, "the field count is missing"),
        ({"clusterFile": "images: local"}, "of the type object"),
        ({"clusterFile": "images: {hostPaths: [srv]}"}, "invalid images.hostPaths[0]"),
        ({"first": {"securityContext": {"privileged": True}}}, "securityContext"),
        ({"image": {"repository": "registry.example/podwire:0.2.0"}}, "set image.tag"),
        ({"service": {"nodePort": 30444}}, "service.nodePort needs"),
    ],
)
def test_bad_values_are_rejected(helm: Helm, values: object, message: str) -> None:
    done = helm.run("template", "lab", CHART, values=values)
    assert done.returncode != 0
    assert message in done.stderr


def test_podwire_accepts_the_arguments(helm: Helm) -> None:
    objects = helm.render(EVERYTHING)
    first, machine = (
        container(objects[f"StatefulSet/lab-{each}"]) for each in ("first", "machine")
    )
    up = complete_parser().parse_args(first["args"])
    assert (up.nodes, up.network, up.listen) == (0, "calico", "[::]")
    assert up.etcd_endpoints == ("https://etcd-0:2379", "https://etcd-1:2379")
    assert complete_parser().parse_args(machine["args"]).nodes == 10
    assert "lab:7000" in machine["args"]
    assert first["image"] == "registry.example/podwire:20260101"
    assert "Secret/lab-token" not in objects
    assert not up.password
    assert "PODWIRE_ETCD_PASSWORD" in {each["name"] for each in first["env"]}
    assert objects["Service/lab"]["spec"]["ports"][0]["nodePort"] == 30444


@pytest.mark.parametrize("enabled", [True, False])
def test_persistence_gives_every_machine_a_claim(helm: Helm, enabled: bool) -> None:
    objects = helm.render({"persistence": {"enabled": enabled, "storageClass": "fast"}})
    for name in ("StatefulSet/lab-first", "StatefulSet/lab-machine"):
        spec = objects[name]["spec"]
        claims = {
            claim["metadata"]["name"]: claim["spec"]["storageClassName"]
            for claim in spec.get("volumeClaimTemplates", ())
        }
        assert claims == ({"state": "fast"} if enabled else {})
        volumes = {volume["name"] for volume in spec["template"]["spec"]["volumes"]}
        assert ("state" in volumes) is not enabled


def test_every_field_of_a_cluster_file_is_known(helm: Helm) -> None:
    fields = json.loads((ROOT / "docs/cluster.schema.json").read_text())["properties"]
    file = json.dumps(dict.fromkeys(fields.keys() - {"nodes"}))
    assert helm.render({"clusterFile": file, "image": {"repository": "registry.example:5000/a"}})


@pytest.mark.parametrize("network", networks.NAMES)
def test_the_defaults_of_a_cluster_file_are_valid(helm: Helm, network: str) -> None:
    def defaults(schema: dict[str, Any]) -> Any:
        fields = schema.get("properties", {})
        if fields and "required" not in schema:
            return {name: defaults(each) for name, each in fields.items()}
        return schema.get("default")

    schema = json.loads((ROOT / "docs/cluster.schema.json").read_text())
    file = defaults(schema) | {"spines": None, "topology": None}
    file["network"] = defaults(schema["definitions"][network]) | {"type": network}
    del file["nodes"]
    assert helm.render({"clusterFile": json.dumps(file)})


def test_a_listed_plugin_network_is_accepted(helm: Helm) -> None:
    assert helm.render({"clusterFile": "network: {type: own, size: 1}", "networkPlugins": ["own"]})


def test_machines_allow_the_images_of_the_cluster_file(helm: Helm) -> None:
    images = {"source": "registry", "hostPaths": ["/srv"]}
    security = {"privileged": True, "allowPrivilegeEscalation": True}
    file = json.dumps({"images": images | {"unknown": "stand-in"}})
    objects = helm.render({"clusterFile": file, "machine": {"securityContext": security}})
    machine = container(objects["StatefulSet/lab-machine"])
    assert complete_parser().parse_args(machine["args"]).images == images
    assert machine["securityContext"].items() > security.items()
    assert "privileged" not in container(objects["StatefulSet/lab-first"])["securityContext"]


def test_ip_families_and_pairs_of_ranges_are_checked(helm: Helm) -> None:
    dual = "{{ipFamily: dual, nodeNetwork: {{cidr: '172.17.4.0/{},fd00:1::/64'}}}}"
    assert helm.render({"clusterFile": dual.format(22)})
    for file, message in (
        (dual.format(25), "nodeNetwork.cidr 172.17.4.0/25 is too small"),
        ("{ipFamily: ipv6, network: weave}", "weave does not support IPv6"),
        ("ipFamily: both", "use ipv4, dual or ipv6"),
    ):
        with pytest.raises(AssertionError, match=message):
            helm.render({"clusterFile": file})


def test_a_topology_is_rejected(helm: Helm) -> None:
    with pytest.raises(AssertionError, match="has the field topology, but a graph"):
        helm.render({"clusterFile": "topology: ring"})


def test_racks_are_rejected(helm: Helm) -> None:
    with pytest.raises(AssertionError, match="has the field racks, but routers"):
        helm.render({"clusterFile": "racks: 2"})


def test_requests_follow_the_size_but_one_more_machine_restarts_no_pod(helm: Helm) -> None:
    small, grown, large = (
        helm.render({"machines": machines, "nodesPerMachine": nodes, "clusterFile": LARGE_RANGES})
        for machines, nodes in ((3, 10), (4, 10), (100, 100))
    )
    for name in ("StatefulSet/lab-first", "StatefulSet/lab-machine"):
        assert small[name]["spec"]["template"] == grown[name]["spec"]["template"]
        less, more = (container(each[name])["resources"]["requests"] for each in (small, large))
        assert int(less["memory"].removesuffix("M")) < int(more["memory"].removesuffix("M"))
        assert int(less["cpu"].removesuffix("m")) < int(more["cpu"].removesuffix("m"))


@pytest.mark.parametrize("values", [{}, EVERYTHING, {"runAsUser": None}])
def test_all_pods_pass_the_restricted_standard(helm: Helm, server: Client, values: object) -> None:
    query = "?dryRun=All&fieldValidation=Strict"
    pods = []
    for each in helm.render(values).values():
        group = "api" if each["apiVersion"] == "v1" else "apis"
        path = f"/{group}/{each['apiVersion']}/namespaces/{NAMESPACE}/{each['kind'].lower()}s"
        response = server.send("POST", path + query, each)
        assert (response.status, response.warnings) == (201, ()), response.body
        if spec := each.get("spec", {}).get("template", {}).get("spec"):
            for claim in each["spec"].get("volumeClaimTemplates", ()):
                name = claim["metadata"]["name"]
                spec["volumes"].append({"name": name, "persistentVolumeClaim": {"claimName": name}})
            pods.append({"metadata": {"name": "pod"}, "spec": spec})
    assert len(pods) == 3
    path = f"/api/v1/namespaces/{NAMESPACE}/pods{query}"
    for pod in pods:
        response = server.send("POST", path, pod)
        assert response.status == 201, response.body
    # The standard is really enforced.
    del pods[0]["spec"]["securityContext"]["runAsNonRoot"]
    assert "violates PodSecurity" in server.send("POST", path, pods[0]).body["message"]


def test_an_upgrade_keeps_the_token_and_rejects_another_cluster(helm: Helm, server: Client) -> None:
    def token() -> bytes:
        secret = server.send("GET", f"/api/v1/namespaces/{NAMESPACE}/secrets/kept-token")
        return base64.b64decode(secret.body["data"]["token"])

    installed = helm.run("install", "kept", CHART, values={"network": "gossip"})
    assert "port-forward service/kept 6444:6444" in installed.stdout, installed.stderr
    before = token()
    assert before.isalnum()
    assert len(before) == 32
    upgrade = ("upgrade", "kept", CHART, "--no-hooks")
    (resize,) = read_section("deploying", "Resizing").steps
    options = resize.commands[0].removeprefix("helm upgrade lab ./chart").split()
    grown = helm.run(*upgrade, *options)
    assert grown.returncode == 0, grown.stderr
    assert token() == before
    assert "network cannot change" in helm.run(*upgrade, values={"machines": 6}).stderr
    resized = helm.run(*upgrade, values={"network": "gossip", "nodesPerMachine": 11})
    assert "nodesPerMachine cannot change" in resized.stderr


def test_an_upgrade_explains_how_machines_get_claims(
    helm: Helm, server: Client, tmp_path: Path
) -> None:
    old = shutil.copytree(CHART, tmp_path / "chart")
    template = old / "templates/machines.yaml"
    template.write_text(template.read_text().replace(".Values.persistence.enabled", "false"))
    installed = helm.run("install", "old", str(old))
    assert installed.returncode == 0, installed.stderr
    upgrade = ("upgrade", "old", CHART, "--no-hooks")
    assert "delete statefulset old-machine'" in helm.run(*upgrade).stderr
    path = f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/old-machine"
    assert server.send("DELETE", path).status == 200
    upgraded = helm.run(*upgrade)
    assert upgraded.returncode == 0, upgraded.stderr
    assert server.send("GET", path).body["spec"]["volumeClaimTemplates"]
