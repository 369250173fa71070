"""The life of one release, in order.  ``tests/chart/run`` provides the Kubernetes."""

from __future__ import annotations

import base64
import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest

from tests.support.harness import Podwire, wait_for
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.harness import Done

CHART: Final = str(ROOT / "chart")
WAIT_S: Final = 300
SMALL: Final = {"machines": 1, "nodesPerMachine": 1, "persistence": {"enabled": False}}
# The kubelets have no storage provisioner.
VOLUME: Final = """
apiVersion: v1
kind: PersistentVolume
metadata: {name: %(pod)s}
spec:
  claimRef: {namespace: default, name: state-lab-%(pod)s}
  capacity: {storage: 2Gi}
  accessModes: [ReadWriteOnce]
  local: {path: %(path)s}
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%(node)s]}]
"""
VOLUME_NODES: Final = {"first-0": "k1", "machine-0": "k1", "machine-1": "k2", "machine-2": "k2"}

pytestmark = pytest.mark.timeout(900)


class Lab:
    """``real`` runs kubectl and helm on the real Kubernetes; ``laptop`` joins the emulated one."""

    def __init__(self, home: Path) -> None:
        self.real = Podwire(home, "podwire")
        self.real.env["PATH"] = os.environ["PATH"]
        self.laptop = Podwire(home, "podwire")
        del self.laptop.env["KUBECONFIG"]
        self._forward: subprocess.Popen[bytes] | None = None

    def helm(self, action: str, *argv: str) -> None:
        command = ["helm", action, "lab", CHART, "--wait", f"--timeout={WAIT_S}s", *argv]
        self.real.run(command, timeout_s=3 * WAIT_S)

    def forward_port(self) -> None:
        self.close()
        command = ["kubectl", "port-forward", "service/lab", "6444"]
        self._forward = subprocess.Popen(command, env=self.real.env, stdout=subprocess.DEVNULL)

    def close(self) -> None:
        if self._forward is not None:
            self._forward.kill()
            self._forward.wait()

    def machines(self) -> dict[str, Any]:
        return {each["name"]: each for each in self.laptop.status()["machines"]}

    def nodes(self) -> dict[str, tuple[str, str]]:
        """The machine and address of each node, according to the emulated API server."""
        return {
            node["metadata"]["name"]: (
                node["metadata"]["labels"]["podwire.dev/machine"],
                node["status"]["addresses"][0]["address"],
            )
            for node in self.laptop.get("nodes")["items"]
        }

    def run_pod(self, name: str, image: str, machine: int, *command: str) -> None:
        spec = {"spec": {"nodeSelector": {"podwire.dev/machine": f"lab-machine-{machine}"}}}
        options = [f"--image={image}", f"--overrides={json.dumps(spec)}"]
        self.laptop.kubectl("run", name, *options, *(["--command", "--", *command] * bool(command)))
        self.laptop.kubectl("wait", "--for=condition=Ready", f"pod/{name}", "--timeout=100s")

    def gets_page(self, client: str = "client") -> bool:
        curl = ["curl", "--silent", "--max-time", "3", "http://web"]
        return "nginx" in self.laptop.kubectl("exec", client, "--", *curl, check=False).out

    def replace_pod(self, name: str) -> None:
        self.real.kubectl("delete", "pod", name)

        def is_ready() -> bool:
            wait = ["wait", "--for=condition=Ready", f"pod/{name}"]
            return self.real.kubectl(*wait, check=False).code == 0

        wait_for(f"{name} is ready", is_ready, WAIT_S)


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    # Never use the cluster of the user's own kubeconfig.
    if os.environ.get("KUBECONFIG") != f"{os.environ.get('LAB')}/kubeconfig":
        pytest.skip("run it with 'make test-chart'")
    home = Path(tempfile.mkdtemp(prefix="pw-"))
    lab = Lab(home)
    yield lab
    lab.laptop.podwire("down", check=False)
    print(lab.real.kubectl("describe", "pods").out)
    lab.close()
    shutil.rmtree(home)


def test_install_under_the_restricted_standard(lab: Lab) -> None:
    for name, node in VOLUME_NODES.items():
        volume = {"pod": name, "node": node, "path": tempfile.mkdtemp(dir=os.environ["LAB"])}
        lab.real.kubectl("apply", "-f", "-", stdin=VOLUME % volume)
    lab.real.kubectl("label", "namespace/default", "pod-security.kubernetes.io/enforce=restricted")
    lab.helm("install", "--set", "machines=2,nodesPerMachine=2,network=flannel")
    pods = lab.real.get("pods", "-l", "app.kubernetes.io/component=machine")["items"]
    assert len({pod["spec"]["nodeName"] for pod in pods}) == 2
    assert [pod["status"]["containerStatuses"][0]["restartCount"] for pod in pods] == [0, 0]


def test_a_laptop_joins_through_port_forward(lab: Lab) -> None:
    lab.forward_port()
    token = lab.real.kubectl("get", "secret", "lab-token", "-o", "jsonpath={.data.token}").out
    lab.laptop.env["PODWIRE_TOKEN"] = base64.b64decode(token).decode()
    join = ["machines", "join", "127.0.0.1", "--nodes", "0", "--machine", "pc", "--detach"]
    lab.laptop.run(["podwire", *join])
    lab.laptop.env["KUBECONFIG"] = lab.laptop.podwire("kubeconfig").out.strip()
    assert set(lab.machines()) == {"lab-first-0", "lab-machine-0", "lab-machine-1", "pc"}
    assert len(lab.nodes()) == 4


def test_a_page_crosses_machines(lab: Lab) -> None:
    lab.run_pod("web", "nginx", 1)
    lab.run_pod("client", "curlimages/curl", 0, "sleep", "infinity")
    lab.laptop.kubectl("expose", "pod", "web", "--port=80")
    wait_for("the page arrives", lab.gets_page)


def test_trace_and_partition(lab: Lab) -> None:
    ends = [lab.laptop.get("pod", name)["spec"]["nodeName"] for name in ("client", "web")]
    trace = lab.laptop.podwire("trace", "client", "web:80").out
    assert trace.index(ends[0]) < trace.rindex(ends[1])
    lab.laptop.podwire("cut", *ends)
    assert not lab.gets_page()
    blocked = lab.laptop.podwire("trace", "client", "web:80", check=False)
    assert blocked.code == 1
    assert "heal" in blocked.out
    lab.laptop.podwire("heal")
    wait_for("the page arrives", lab.gets_page)


def test_a_deleted_pod_returns_with_its_nodes(lab: Lab) -> None:
    before = lab.nodes()
    node = next(name for name, (machine, _) in before.items() if machine == "lab-machine-1")
    file = f"/var/lib/podwire/clusters/podwire/nodes/{node}/kept"
    lab.real.kubectl("exec", "lab-machine-1", "--", "touch", file)
    lab.replace_pod("lab-machine-1")
    lab.real.kubectl("exec", "lab-machine-1", "--", "test", "-e", file)
    wait_for("the page arrives", lab.gets_page, WAIT_S)
    assert lab.nodes() == before


def test_a_deleted_pod_returns_with_a_new_token(lab: Lab) -> None:
    replaced = lab.real.kubectl(
        "exec", "lab-first-0", "--", "podwire", "machines", "token", "--new"
    )
    assert "Secret" in replaced.err
    patch = json.dumps({"stringData": {"token": replaced.out.strip()}})
    lab.real.kubectl("patch", "secret", "lab-token", "--patch-file=/dev/stdin", stdin=patch)
    lab.replace_pod("lab-machine-1")
    wait_for("the page arrives", lab.gets_page, WAIT_S)


def test_scale_up(lab: Lab) -> None:
    def pods() -> set[str]:
        return {pod["metadata"]["uid"] for pod in lab.real.get("pods")["items"]}

    before = pods()
    lab.helm("upgrade", "--reuse-values", "--set", "machines=3")
    assert before < pods()
    assert len(lab.nodes()) == 6
    lab.run_pod("late", "curlimages/curl", 2, "sleep", "infinity")
    wait_for("the page arrives", lambda: lab.gets_page("late"))


def test_scale_down(lab: Lab) -> None:
    lab.helm("upgrade", "--reuse-values", "--set", "machines=2")
    expected = {"lab-first-0", "lab-machine-0", "lab-machine-1", "pc"}
    wait_for("the machine is removed", lambda: set(lab.machines()) == expected)
    assert {machine for machine, _ in lab.nodes().values()} == {"lab-machine-0", "lab-machine-1"}
    wait_for("the page arrives", lab.gets_page)


def test_the_first_machine_returns_with_all_objects(lab: Lab) -> None:
    before = lab.nodes()
    lab.replace_pod("lab-first-0")
    lab.forward_port()
    wait_for("the page arrives", lab.gets_page, WAIT_S)
    assert lab.nodes() == before


def test_a_cluster_file_and_an_external_etcd(lab: Lab, tmp_path: Path) -> None:
    url = f"http://{os.environ['SERVER']}:12379"
    options = [f"--{kind}-client-urls={url}" for kind in ("listen", "advertise")]
    options += ["--listen-peer-urls=http://127.0.0.1:12380", f"--data-dir={tmp_path}/etcd"]
    values = {
        **SMALL,
        "clusterFile": "apiVersion: podwire.dev/v1alpha1\nkind: Cluster\nname: other\n"
        "images: {source: local}\n",
        "network": "gossip",
        "etcd": {"endpoints": [url]},
    }
    install = ["helm", "install", "other", CHART, "--values=-", "--wait", f"--timeout={WAIT_S}s"]
    with subprocess.Popen(["etcd", *options], stderr=subprocess.DEVNULL) as etcd:
        try:
            lab.real.run(install, stdin=json.dumps(values), timeout_s=2 * WAIT_S)
            keys = ["etcdctl", f"--endpoints={url}", "get", "--prefix", "--keys-only", "/registry"]
            assert "/node-0" in lab.real.run(keys).out
            status = ["podwire", "status", "--name=other", "-o", "json"]
            found = json.loads(lab.real.kubectl("exec", "other-machine-0", "--", *status).out)
            assert "gossip" in str(found["network"])
        finally:
            etcd.kill()


def test_an_upgrade_corrects_a_rejected_cluster_file(lab: Lab) -> None:
    def helm(action: str, file: str, *options: str) -> Done:
        values = {**SMALL, "clusterFile": file}
        command = ["helm", action, "typo", CHART, "--values=-", f"--timeout={WAIT_S}s", *options]
        return lab.real.run(command, stdin=json.dumps(values), timeout_s=2 * WAIT_S, check=False)

    def is_rejected() -> bool:
        return "cluster.yaml: " in lab.real.kubectl("describe", "pod/typo-first-0", check=False).out

    # The schema does not cover rules between fields.
    assert helm("install", "{serviceCIDR: 10.2.0.0/16, network: {podCIDR: 10.2.0.0/16}}").code == 0
    wait_for("the first machine rejects the file", is_rejected, WAIT_S)
    corrected = helm("upgrade", "serviceCIDR: 10.4.0.0/16", "--wait")
    assert corrected.code == 0, corrected.err
    assert "clusterFile cannot change" in helm("upgrade", "serviceCIDR: 10.5.0.0/16").err
    lab.real.run(["helm", "uninstall", "typo"])
