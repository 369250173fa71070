"""The Calico and DockerCoins tutorial of 2018, typed line by line on the preset's machines.

The expected output is the tutorial's, except for trailing spaces and lines that its author wrapped.
docs/tutorial-reference.md lists the differences, which ``masked`` hides.
"""

from __future__ import annotations

import json
import re
import time
import urllib.request
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire, wait_for
from tests.support.networks.calico_tutorial import CLUSTER_YAML, NODEPORT_YAML
from tests.support.typed_terminal import TypedTerminal

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e

# The first expression that matches is replaced; blanks count as one, since the width of columns
# follows from what was replaced.
MASKS = (
    (r"\b[A-Z][a-z]{2}, \d\d [A-Z][a-z]{2} \d{4} [\d:]{8} \+0000", "DATE"),
    (r"\d\d/[A-Z][a-z]{2}/\d{4}:[\d:]{8} \+0000", "DATE"),
    (r"docker://\S+", "CONTAINER"),
    (r"sha256:\S+", "DIGEST"),
    (r"default-token-\w{5}", "TOKEN"),
    (r"(?<=pod-template-hash=)\d+", "HASH"),
    (r"(?<=ReplicaSet/nginx-deployment-)\w+", "HASH"),
    (r"-[0-9a-z]{8,10}-[0-9a-z]{5}\b", "-POD"),
    (r"\bcali[0-9a-f]{11}\b", "VETH"),
    (r"\b192\.168\.126\.\d+(?![/\d])|\b10\.(36|44)\.0\.\d+", "POD-IP"),
    (r"\b10\.(?!96\.0\.1\b)(9[6-9]|10\d|11[01])\.\d+\.\d+", "SERVICE-IP"),
    (r"\b3[0-2]\d{3}(?=/TCP)", "NODEPORT"),
    (r"\b\d+[smh]\b", "AGE"),
    (r"[ \t]+", " "),
)


def masked(text: str) -> list[str]:
    """The lines of an output without what differs each time."""
    for pattern, word in MASKS:
        text = re.sub(pattern, word, text)
    return [line.strip() for line in text.splitlines() if line.strip()]


DESCRIBED_POD = """
Name:               nginx-deployment-69df458bc5-cg4mk
Namespace:          default
Priority:           0
PriorityClassName:  <none>
Node:               kube-1/10.10.95.205
Start Time:         Tue, 21 Aug 2018 14:47:48 +0000
Labels:             app=nginx
                    pod-template-hash=2589014671
Annotations:        <none>
Status:             Running
IP:                 192.168.126.80
Controlled By:      ReplicaSet/nginx-deployment-69df458bc5
Containers:
  nginx:
    Container ID:   docker://664616e...
    Image:          nginx:1.7.9
    Image ID:       docker-pullable://nginx@sha256:e3456c8...
    Port:           <none>
    Host Port:      <none>
    State:          Running
      Started:      Tue, 21 Aug 2018 14:47:50 +0000
    Ready:          True
    Restart Count:  0
    Environment:    <none>
    Mounts:
      /var/run/secrets/kubernetes.io/serviceaccount from default-token-5ggnn (ro)
Conditions:
  Type              Status
  Initialized       True
  Ready             True
  ContainersReady   True
  PodScheduled      True
Volumes:
  default-token-5ggnn:
    Type:        Secret (a volume populated by a Secret)
    SecretName:  default-token-5ggnn
    Optional:    false
QoS Class:       BestEffort
Node-Selectors:  <none>
Tolerations:     node.kubernetes.io/not-ready:NoExecute for 300s
                 node.kubernetes.io/unreachable:NoExecute for 300s
Events:
  Type    Reason     Age   From               Message
  ----    ------     ----  ----               -------
  Normal  Scheduled  1m    default-scheduler  Successfully assigned \
default/nginx-deployment-69df458bc5-cg4mk to kube-1
  Normal  Pulled     1m    kubelet, kube-1    Container image "nginx:1.7.9" already present on \
machine
  Normal  Created    1m    kubelet, kube-1    Created container
  Normal  Started    1m    kubelet, kube-1    Started container
"""
ROUTES_OF_KUBE_0 = """
default via 10.10.64.1 dev eth0
10.10.64.0/20 dev eth0  proto kernel  scope link  src 10.10.68.222
172.17.0.0/16 dev docker0  proto kernel  scope link  src 172.17.0.1
192.168.126.64/26 via 10.10.95.205 dev tunl0  proto bird onlink
blackhole 192.168.145.64/26  proto bird
192.168.145.65 dev cali6edd91665ff  scope link
192.168.145.66 dev calia9ee759be59  scope link
"""
ROUTES_OF_KUBE_1 = """
default via 10.10.80.1 dev eth0
10.10.80.0/20 dev eth0  proto kernel  scope link  src 10.10.95.205
172.17.0.0/16 dev docker0  proto kernel  scope link  src 172.17.0.1
blackhole 192.168.126.64/26  proto bird
192.168.126.78 dev calib0aa6a43271  scope link
192.168.126.79 dev cali3489915b309  scope link
192.168.126.80 dev cali2d894f7a3f6  scope link
192.168.145.64/26 via 10.10.68.222 dev tunl0  proto bird onlink
"""
LOG = """
10.10.52.135 - - [09/May/2018:13:58:42 +0000] "GET / HTTP/1.1" 200 612 "-" "curl/7.29.0" "-"
192.168.84.128 - - [09/May/2018:14:00:41 +0000] "GET / HTTP/1.1" 200 612 "-" "curl/7.29.0" "-"
"""
FIRST_SERVICES = """
NAME         TYPE        CLUSTER-IP    EXTERNAL-IP   PORT(S)   AGE
kubernetes     ClusterIP   10.96.0.1       <none>        443/TCP    33m
cluster-demo   ClusterIP   10.104.201.93   <none>        8080/TCP   48s
"""
PODS = """
hasher-6c64f78655-rgjk5   1/1       Running   0          53s       10.36.0.1   kube-1
redis-75586d7d7c-mmjg7    1/1       Running   0          5m        10.44.0.2   kube-1
rng-d94d56d4f-twlwz       1/1       Running   0          53s       10.44.0.1   kube-1
webui-6d8668984d-sqtt8    1/1       Running   0          52s       10.36.0.2   kube-1
worker-56756ddbb8-lbv9r   1/1       Running   0          52s       10.44.0.3   kube-1
"""
NO_SERVICES = """
NAME         TYPE        CLUSTER-IP   EXTERNAL-IP   PORT(S)   AGE
kubernetes   ClusterIP   10.96.0.1    <none>        443/TCP   46m
"""
SERVICES = """
NAME         TYPE        CLUSTER-IP       EXTERNAL-IP   PORT(S)    AGE
hasher       ClusterIP   10.108.207.22    <none>        80/TCP     20s
kubernetes   ClusterIP   10.96.0.1        <none>        443/TCP    47m
redis        ClusterIP   10.100.14.121    <none>        6379/TCP   31s
rng          ClusterIP   10.111.235.252   <none>        80/TCP     26s
"""
ALL_SERVICES = """
NAME         TYPE        CLUSTER-IP       EXTERNAL-IP   PORT(S)        AGE
hasher       ClusterIP   10.108.207.22    <none>        80/TCP         2m
kubernetes   ClusterIP   10.96.0.1        <none>        443/TCP        49m
redis        ClusterIP   10.100.14.121    <none>        6379/TCP       2m
rng          ClusterIP   10.111.235.252   <none>        80/TCP         2m
webui        NodePort    10.108.88.182    <none>        80:32015/TCP   33s
"""
DAEMON_SETS = """
NAME      DESIRED   CURRENT   READY     UP-TO-DATE   AVAILABLE   NODE SELECTOR   AGE
rng       1         1         1         1            1           <none>          1m
"""
# What a person does in an editor: write the two files, and make a DaemonSet of a Deployment.
EDITOR = """\
#!/bin/sh
case "$1" in
*/deploy-rng.yaml)
    sed -i -e 's/^kind: Deployment/kind: DaemonSet/' -e '/^  progressDeadlineSeconds:/d' \\
        -e '/^  replicas:/d' -e '/^  strategy:/,/^    type:/d' -e '/^status: {}/d' "$1" ;;
*) cp "$(dirname "$0")/$(basename "$1")" "$1" ;;
esac
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, worker_id: str) -> Iterator[Podwire]:
    podwire = Podwire(tmp_path_factory.mktemp("typed"), f"typed-{worker_id}")
    podwire.dns = True
    podwire.podwire("up", "--preset", "calico", "--era", "2018", "--detach")
    podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
    for name, text in (
        ("cluster.yaml", CLUSTER_YAML),
        ("nodeport.yaml", NODEPORT_YAML),
        ("editor", EDITOR),
    ):
        (podwire.home / name).write_text(text)
    (podwire.home / "editor").chmod(0o755)
    podwire.env["EDITOR"] = str(podwire.home / "editor")
    try:
        yield podwire
    finally:
        podwire.podwire("down")


def log_in(cluster: Podwire, node: str) -> TypedTerminal:
    return TypedTerminal(["podwire", "shell", "--name", cluster.name, node], cluster.env)


def until_printed(shell: TypedTerminal, line: str, printed: str) -> None:
    """Repeat a command until it prints what the tutorial shows, as a waiting user does."""
    shown: list[str] = []

    def is_same() -> bool:
        shown[:] = masked(shell.type(line))
        return shown == masked(printed)

    try:
        wait_for(f"{line!r} prints what the tutorial shows", is_same)
    except pytest.fail.Exception:
        assert shown == masked(printed)


def test_routing_and_services(cluster: Podwire) -> None:
    with log_in(cluster, "kube-0") as shell, log_in(cluster, "kube-1") as other:
        assert shell.prompt == "[centos@kube-0 ~]$ "
        assert shell.type("kubectl create -f deployment.yaml") == (
            "deployment.apps/nginx-deployment created\n"
        )

        def running() -> list[list[str]]:
            rows = [line.split() for line in shell.type("kubectl get pods").splitlines()[1:]]
            return rows if [row[1:3] for row in rows] == [["1/1", "Running"]] * 3 else []

        name = wait_for("three pods run", running)[0][0]
        until_printed(shell, f"kubectl describe pods {name}", DESCRIBED_POD)
        until_printed(shell, "ip route", ROUTES_OF_KUBE_0)
        address = cluster.get("pod", name)["status"]["podIP"]
        assert "<h1>Welcome to nginx!</h1>" in shell.type(f"curl {address}")
        assert masked(other.type("ip route")) == masked(ROUTES_OF_KUBE_1)
        assert "<h1>Welcome to nginx!</h1>" in other.type(f"curl {address}:80")
        # The author's log is of another cluster: only the clients' addresses differ.
        log = shell.type(f"kubectl logs {name}")
        first_word = re.compile(r"^\S+", re.MULTILINE)
        assert masked(first_word.sub("CLIENT", log)) == masked(first_word.sub("CLIENT", LOG))

        shell.type("vi cluster.yaml")
        assert shell.type("cat cluster.yaml") == CLUSTER_YAML
        assert shell.type("kubectl create -f cluster.yaml") == "service/cluster-demo created\n"
        printed = shell.type("kubectl get services")
        assert sorted(masked(printed)) == sorted(masked(FIRST_SERVICES))
        found = re.search(r"cluster-demo +ClusterIP +(\S+)", printed)
        assert found is not None
        for each in (shell, other):
            wait_for(
                "the Service answers",
                lambda each=each: "Welcome to nginx!" in each.type(f"curl {found[1]}:8080"),
            )
        shell.type("vi nodeport.yaml")
        assert shell.type("kubectl create -f nodeport.yaml") == "service/nodeport-demo created\n"
        described = shell.type("kubectl describe service nodeport-demo")
        port = re.search(r"NodePort: +<unset>  (\d+)/TCP", described)
        assert port is not None, described
        for node in cluster.status()["nodes"]:
            url = f"http://{node['underlay']}:{port[1]}"
            wait_for("the port answers", lambda url=url: "Welcome to nginx!" in page_at(url))
        for line, printed in (
            (
                "kubectl delete deployment nginx-deployment",
                'deployment.apps "nginx-deployment" deleted\n',
            ),
            ("kubectl delete service cluster-demo", 'service "cluster-demo" deleted\n'),
            ("kubectl delete service nodeport-demo", 'service "nodeport-demo" deleted\n'),
        ):
            assert shell.type(line) == printed


def page_at(url: str) -> str:
    try:
        with urllib.request.urlopen(url, timeout=5) as answer:
            return str(answer.read().decode())
    except OSError:
        return ""


class Speed:
    """The mining speed as webui's page computes it, from the counter at two moments."""

    def __init__(self, url: str) -> None:
        self._url = f"{url}/json"

    def measure(self, seconds: float) -> float:
        began = self._counter()
        time.sleep(seconds)
        ended = self._counter()
        return (ended[0] - began[0]) / (ended[1] - began[1])

    def _counter(self) -> tuple[int, float]:
        found = json.loads(wait_for("webui answers", lambda: page_at(self._url)))
        return int(found["hashes"] or 0), found["now"]


def test_dockercoins(cluster: Podwire) -> None:
    with log_in(cluster, "kube-0") as shell:
        assert shell.type("kubectl create deployment redis --image=redis") == (
            "deployment.apps/redis created\n"
        )
        printed = shell.type(
            "for DEPLOYMENT in hasher rng webui worker; do\n"
            "    kubectl create deployment $DEPLOYMENT \\\n"
            "        --image=training/dockercoins-${DEPLOYMENT}:1.0\n"
            "done"
        )
        made = [f"deployment.apps/{name} created" for name in ("hasher", "rng", "webui", "worker")]
        assert [line for line in printed.splitlines() if "created" in line] == made
        until_printed(shell, "kubectl get pods -o wide --no-headers", PODS)
        watched = shell.type_until("kubectl get pods -o wide -w", r"worker-\S+ .*kube-1")
        assert masked(watched)[1:] == masked(PODS)
        assert "Running on http://0.0.0.0:80/" in shell.type("kubectl logs deploy/rng")
        wait_for(
            "the worker reports errors",
            lambda: "ERROR" in shell.type("kubectl logs deploy/worker"),
        )
        assert masked(shell.type("kubectl get services")) == masked(NO_SERVICES)
        for name, port in (("redis", 6379), ("rng", 80), ("hasher", 80)):
            line = f"kubectl expose deployment {name} --port {port}"
            assert shell.type(line) == f"service/{name} exposed\n"
        assert masked(shell.type("kubectl get services")) == masked(SERVICES)
        # tests/unit/emulator/userland/images/test_dockercoins.py checks how long this takes.
        wait_for(
            "the worker has recovered",
            lambda: re.search(
                r"[1-9]\d* units of work done", shell.type("kubectl logs deploy/worker")
            ),
        )
        line = "kubectl expose deploy/webui --type=NodePort --port 80"
        assert shell.type(line) == "service/webui exposed\n"
        printed = shell.type("kubectl get services")
        assert masked(printed) == masked(ALL_SERVICES)
        port = re.search(r"80:(\d+)/TCP", printed)
        assert port is not None
        host = cluster.status()["nodes"][0]["underlay"]
        wait_for(
            "the page is there",
            lambda: "DockerCoin Miner WebUI" in page_at(f"http://{host}:{port[1]}"),
        )
        speed = Speed(f"http://{host}:{port[1]}")
        # tests/sim/programs/test_dockercoins_speed.py has the exact speeds, which a busy
        # machine lowers.
        alone = wait_for("the worker updates the counter", lambda: speed.measure(2))
        assert 0 < alone < 6
        assert shell.type("kubectl scale deploy/worker --replicas=10") == (
            "deployment.apps/worker scaled\n"
        )
        wait_for(
            "ten workers are much faster than one",
            lambda: speed.measure(2) > 1.5 * alone + 1,
            within_s=40,
        )

        assert shell.type("kubectl get deploy/rng -o yaml --export > deploy-rng.yaml") == ""
        assert shell.type("cat deploy-rng.yaml").endswith("status: {}\n")
        shell.type("vi deploy-rng.yaml")
        assert shell.type("kubectl apply -f deploy-rng.yaml") == "daemonset.apps/rng created\n"
        until_printed(shell, "kubectl get daemonset", DAEMON_SETS)
        everything = shell.type("kubectl get all")
        assert "deployment.apps/rng " in everything
        assert "daemonset.apps/rng " in everything
        assert shell.type("kubectl delete deploy/rng") == 'deployment.apps "rng" deleted\n'
        clean_up(shell)


def clean_up(shell: TypedTerminal) -> None:
    """Steps 18 and 19."""
    for names, kind, shown in (
        ("redis hasher rng webui", "svc", "service"),
        ("redis hasher webui worker", "deploy", "deployment.apps"),
    ):
        printed = shell.type(f"for D in {names}; \\\n    do kubectl delete {kind}/$D; done")
        for name in names.split():
            assert f'{shown} "{name}" deleted\n' in printed
    assert shell.type("kubectl delete ds/rng") == 'daemonset.apps "rng" deleted\n'

    def rows() -> bool:
        found = [line.split()[0] for line in shell.type("kubectl get all").splitlines() if line]
        return found == ["NAME", "service/kubernetes"]

    wait_for("only the Service kubernetes is left", rows, 40)
