"""Clusters of released versions resume with this one, their components started one by one."""

from __future__ import annotations

import contextlib
import datetime
import json
import shutil
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from tests.released.aging import age
from tests.released.checkout import THIS, Checkout, unpack
from tests.released.etcd_state import EtcdReader
from tests.released.kube_objects import lacks, objects
from tests.released.write import NETWORKS, cluster_state
from tests.support.harness import wait_for
from tests.support.loopback import OWN_PREFIX

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(
        shutil.which("kubectl", path=Checkout(THIS, Path()).env["PATH"]) is None,
        reason="kubectl is not installed",
    ),
]


def stored_homes(*in_ci: str) -> list[Any]:
    """Return a parameter for each home; all but those with these IDs are repetitions."""
    files = sorted(Path(__file__).parent.glob("cluster-*/*/home.tar.xz"))
    folders = {f"{file.parts[-3]}-{file.parts[-2]}": file.parent for file in files}
    assert {*in_ci} <= folders.keys()
    return [
        pytest.param(folder, id=name, marks=() if name in in_ci else pytest.mark.thorough)
        for name, folder in folders.items()
    ]


# The other homes resume only with ``podwire up``, in test_up_on_homes.py.
HOMES = [each for each in stored_homes("cluster-1-calico") if each.values[0].name in NETWORKS]
NODES = ("node-0", "node-1")
ETCD = f"{OWN_PREFIX}.0.51:2379"
NODE_PORT = 30080
WELCOME = "<title>Welcome to nginx!</title>"
# Calico's certificates are backdated by this, so that even a CA for ten years has expired.
ELEVEN_YEARS = datetime.timedelta(days=11 * 365)
CURL = ("curl", "-sS", "-m", "2")
# What the cluster itself writes again: heartbeats, and its CA in every namespace.
CHANGING = (
    "Lease.coordination.k8s.io/kube-node-lease/",
    "ConfigMap/kube-system/extension-apiserver-authentication",
    *(
        f"ConfigMap/{namespace}/kube-root-ca.crt"
        for namespace in ("default", "kube-node-lease", "kube-public", "kube-system", "shop")
    ),
)


class Reopened:
    """Runs this version's components on a stored home, and keeps what they found in it."""

    def __init__(self, folder: Path, room: Path) -> None:
        self.checkout = Checkout(THIS, room)
        self.folder = folder
        self.name = folder.name
        self.directory = self.checkout.home / self.name
        self.checkout.home.mkdir()
        unpack(folder / "home.tar.xz", self.checkout.home)
        if self.name == "calico":
            age(self.directory / "pki", ELEVEN_YEARS)
        self.reader = EtcdReader(ETCD)
        self.etcd: dict[str, Any] = {}
        self.objects: dict[str, Any] = {}

    def stored(self, name: str) -> dict[str, Any]:
        """The content as read by the commit that wrote the home."""
        found: dict[str, Any] = json.loads((self.folder / name).read_text())
        return found

    def kubectl(self, *argv: str) -> str:
        """Run kubectl with the cluster's kubeconfig."""
        return self.checkout.run(
            "kubectl", "--kubeconfig", str(self.directory / "kubeconfig"), *argv
        )

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Start the components one by one; read the state before the next one changes it."""
        url = f"http://{ETCD}"
        shared = (str(self.folder / "cluster.yaml"), "--cluster", self.name)
        shared += ("--etcd-endpoints", url, "--server", f"{OWN_PREFIX}.0.101")
        data = ("--data-dir", str(self.directory / "etcd"))
        run = self.checkout.running
        with contextlib.ExitStack() as roles:
            roles.enter_context(run("etcd", *data, "--listen-client-urls", url))
            wait_for("etcd answers", lambda: self.works(self.reader.revisions))
            self.etcd = cluster_state(self.reader, self.stored("etcd.json")["revision"])
            roles.enter_context(run("controlplane", *shared))
            # At the stored address another test may serve the same home.
            kubeconfig = self.directory / "kubeconfig"
            wait_for("a new kubeconfig", lambda: f"//{OWN_PREFIX}.0.101" in kubeconfig.read_text())
            wait_for("the API server answers", lambda: self.works(self.kubectl, "get", "nodes"))
            self.objects = objects(self.kubectl)
            for number, node in enumerate(NODES, 1):
                underlay = ("--underlay", f"{OWN_PREFIX}.1.{number}")
                roles.enter_context(run("node", *shared, "--name", node, *underlay))
            yield

    def page(self, url: str) -> str:
        """What curl gets from an address, "" if it fails."""
        try:
            return self.checkout.run(*CURL, url)
        except AssertionError:
            return ""

    @staticmethod
    def works(action: Any, *argv: str) -> bool:
        try:
            action(*argv)
        except AssertionError, OSError:
            return False
        return True


# CI opens one of the oldest; test_up_on_homes.py resumes a home of each release.
@pytest.fixture(scope="module", params=HOMES)
def home(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Reopened]:
    reopened = Reopened(request.param, tmp_path_factory.mktemp("pw"))
    with reopened.running():
        yield reopened


def test_etcd_has_every_key_and_lease(home: Reopened) -> None:
    assert home.etcd == home.stored("etcd.json")


def test_kubectl_lists_every_object(home: Reopened) -> None:
    before = home.stored("objects.json")
    for place in before:
        if place.startswith(CHANGING):
            before[place] = {"metadata": before[place]["metadata"]}
    assert list(lacks(home.objects, before)) == []


def test_services_have_gained_their_ip_addresses(home: Reopened) -> None:
    ips = home.kubectl("get", "services", "-A", "-o", "jsonpath={.items[*].spec.clusterIP}")
    names = home.kubectl("get", "ipaddresses", "-o", "jsonpath={.items[*].metadata.name}")
    assert set(names.split()) == set(ips.split()) - {"None"}
    assert "kubernetes" in home.kubectl("get", "servicecidrs")


def test_pods_run_again_behind_their_service(home: Reopened) -> None:
    home.kubectl("wait", "-n", "shop", "--for=condition=Ready", "pod", "-l", "app", "--timeout=60s")
    for number in range(1, len(NODES) + 1):
        url = f"http://{OWN_PREFIX}.1.{number}:{NODE_PORT}"
        # One pod may respond before the node has a route to the other.
        wait_for(f"{url} answers", lambda url=url: WELCOME in home.page(url))


def test_nodes_have_the_pod_addresses_they_had(home: Reopened) -> None:
    """flannel's subnets, Calico's blocks and a requested address, or the pods' own addresses."""
    if home.name in ("gossip", "weave"):
        (subset,) = home.stored("objects.json")["Endpoints/shop/web"]["subsets"]
        assert subset["addresses"]
        for each in subset["addresses"]:
            pod = ("-n", "shop", f"pod/{each['targetRef']['name']}")
            assert home.kubectl("get", *pod, "-o", "jsonpath={.status.podIP}") == each["ip"]
        return
    prefix = {"flannel": "/coreos.com/network/subnets/", "calico": "/calico/ipam/v2/host/"}
    held = [key for key in home.stored("etcd.json")["keys"] if key.startswith(prefix[home.name])]
    assert held

    # A block without addresses is released, and claimed again when its pod has started.
    def are_there() -> bool:
        now = home.reader.keys()
        return [key for key in now if key.startswith(prefix[home.name])] == held

    wait_for(f"these are there: {held}", are_there)
    if home.name == "calico":
        pod = json.loads(home.kubectl("get", "pod", "-n", "shop", "fixed", "-o", "json"))
        assert pod["status"]["podIP"] == "10.40.0.7"


def test_an_expired_ca_is_renewed_and_reported(home: Reopened) -> None:
    said = (home.checkout.room / "controlplane.screen").read_text()
    assert ("the cluster's CA had expired on" in said) == (home.name == "calico")
    stored = home.kubectl("get", "configmap", "-n", "shop", "kube-root-ca.crt", "-o", "json")
    ca = (home.directory / "pki" / "ca.crt").read_text()
    assert json.loads(stored)["data"]["ca.crt"] == ca
