"""``podwire up`` continues clusters that were stored by released versions."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import pytest

from podwire.emulator.kube.client.announcements import ANNOUNCEMENT, announced_condition
from tests.released.checkout import THIS, Checkout, unpack
from tests.released.kube_objects import lacks, objects
from tests.released.test_cluster_homes import CHANGING, WELCOME, stored_homes
from tests.released.write import INSTALLED, changes
from tests.support.harness import Podwire, wait_for
from tests.support.upstream import CURRENT, server_directory

if TYPE_CHECKING:
    from collections.abc import Callable

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(
        shutil.which("kubectl", path=Checkout(THIS, Path()).env["PATH"]) is None,
        reason="kubectl is not installed",
    ),
]
# CI resumes a home of each release, of each pod network and of each format.
HOMES = stored_homes(
    "cluster-1-flannel",
    "cluster-1-db2d9a8f-weave",
    "cluster-1-e2a90e0b-calico-racks",
    "cluster-1-9278417b-gateway",
    "cluster-1-fefc9292-gossip",
    "cluster-1-49519e7b-calico",
    "cluster-1-84be28f3-flannel",
    "cluster-1-7a8b8012-calico-vxlan",
    "cluster-2-real",
)
# Earlier releases gave pods other addresses after a reboot, and nodes get others of this host if
# another cluster has those that they had.
ADDRESSES = (".subsets[", ".endpoints[", ".cni.projectcalico.org/", ".podwire.dev/underlay")
# A VXLAN device gets a random MAC address at each boot.
ADDRESSES += (".flannel.alpha.coreos.com/backend-data", ".flannel.alpha.coreos.com/backend-v6-data")
# Podwire's extensions of a real API server listen on a free port.
ADDRESSES += (".clientConfig.url",)
# The time of the last change of an endpoint; a write without a known trigger removes it.
TRIGGER_TIME = "endpoints.kubernetes.io/last-change-trigger-time"
# It exists only while a LoadBalancer Service has a ready endpoint, so a reboot replaces it.
SPEAKERS = "ConfigMap/kube-system/metallb-speakers"
# The lease of a real API server is named after its host, and deleted when it has expired.
REPLACED = (SPEAKERS, "Lease.coordination.k8s.io/kube-system/apiserver-")
# Each start registers the webhooks of its version, for the kinds that this version knows.
OWN_WEBHOOKS = "ValidatingWebhookConfiguration.admissionregistration.k8s.io/podwire"
POD_SUBNETS = "podwire.dev/pod-subnets"
CALICO_BLOCK = re.compile(r"/calico/ipam/v2/host/([^/]+)/ipv4/block/(.+)-(\d+)")


def remove_trigger_time(metadata: dict[str, Any]) -> None:
    if metadata.get("annotations", {}).pop(TRIGGER_TIME, None) and not metadata["annotations"]:
        del metadata["annotations"]


def take_calico_subnets(folder: Path, stored: dict[str, Any]) -> dict[str, set[str]]:
    """Return the blocks that each node held in etcd, and remove its annotation from ``stored``.

    Earlier releases updated the annotation late, so a stored one can lack a node's newest block.
    """
    blocks: dict[str, set[str]] = {}
    for key in json.loads((folder / "etcd.json").read_text())["keys"]:
        if found := CALICO_BLOCK.fullmatch(key):
            blocks.setdefault(found[1], set()).add(f"{found[2]}/{found[3]}")
    for node, held in blocks.items():
        annotation = stored[f"Node/{node}"]["metadata"]["annotations"].pop(POD_SUBNETS, "")
        assert {*filter(None, annotation.split(","))} <= held
    return blocks


def check_announcement(cluster: Podwire, kubectl: Callable[..., str], url: str) -> None:
    """Check the only LoadBalancer Service, which was stored with a condition but no annotation."""

    def announcer() -> str:
        """Return the node in the annotation, if it is also that of the condition."""
        listed = kubectl("get", "services", "-A", "-o", "json")
        services = json.loads(listed)["items"]
        (service,) = [each for each in services if each["spec"]["type"] == "LoadBalancer"]
        facts = json.loads(service["metadata"]["annotations"].get(ANNOUNCEMENT, "{}"))
        name: str = facts.get("node", "")
        return name if f'"{name}"' in announced_condition(service)["message"] else ""

    wait_for("the annotation names a node", lambda: announcer() != "")
    (other,) = {"node-0", "node-1"} - {announcer()}
    mac = cluster.node(announcer(), "cat", "/sys/class/net/eth0/address").out.strip()
    arping = ("arping", "-c1", "-w1", "-I", "eth0", str(urlsplit(url).hostname))
    wait_for(
        f"{mac} answers ARP", lambda: mac in cluster.node(other, *arping, check=False).out.lower()
    )


def check_pods_connect(cluster: Podwire) -> None:
    """Check that the pod of the DaemonSet ``cleaner`` on each node reaches that on the other."""

    def reaches(source: str, target: str) -> bool:
        listed = cluster.kubectl("get", "pods", "-n", "shop", "-l", "app=cleaner", "-o", "json")
        pods = {pod["spec"]["nodeName"]: pod for pod in json.loads(listed.out)["items"]}
        ping = ("ping", "-c1", "-W1", pods[target]["status"].get("podIP", ""))
        name = pods[source]["metadata"]["name"]
        return cluster.kubectl("exec", "-n", "shop", name, "--", *ping, check=False).code == 0

    wait_for("node-0's pod reaches node-1's", lambda: reaches("node-0", "node-1"))
    wait_for("node-1's pod reaches node-0's", lambda: reaches("node-1", "node-0"))


def check_journal(cluster: Podwire, stored: list[dict[str, Any]]) -> None:
    """Check that the journal still has the release's entries, and continues after them."""
    cluster.kubectl("create", "configmap", "upgraded")
    *kept, new = changes(lambda *argv: cluster.podwire(*argv).out)
    for old, entry in zip(stored, kept, strict=True):
        # Earlier releases also printed the undos that delete data.
        if any(line.startswith("there is no undo") for line in entry["details"]):
            assert re.search(" delete (namespace|persistentvolume|customresourcedef)", old["undo"])
            old |= {"undo": "", "details": [*old["details"], entry["details"][-1]]}
    assert [each for each in lacks(kept, stored) if ".age_s " not in each] == []
    assert new["summary"] == "ConfigMap upgraded was created"


@pytest.mark.thorough("*-49519e7b-*", "*-84be28f3-*", "*-9278417b-*")
@pytest.mark.parametrize("folder", HOMES)
def test_up_resumes_a_stored_cluster(folder: Path, tmp_path: Path) -> None:
    cluster = Podwire(tmp_path / "home", folder.name)
    cluster.dns = True
    cluster.home.mkdir()
    unpack(folder / "home.tar.xz", cluster.home)
    options = ["--detach", "--with-parent"]
    if folder.name == "real":
        options += ["--kubernetes", str(server_directory(CURRENT))]
    said = cluster.podwire("up", str(folder / "cluster.yaml"), *options).out
    try:
        assert f"Cluster {cluster.name!r} resumes with all its objects" in said
        cluster.env["KUBECONFIG"] = cluster.podwire("kubeconfig").out.strip()

        def kubectl(*argv: str) -> str:
            return cluster.kubectl(*argv).out

        before = json.loads((folder / "objects.json").read_text())
        before = {place: each for place, each in before.items() if not place.startswith(REPLACED)}
        for place in before:
            remove_trigger_time(before[place]["metadata"])
            if place.startswith(CHANGING):
                before[place] = {"metadata": before[place]["metadata"]}
            elif place == OWN_WEBHOOKS:
                for webhook in before[place]["webhooks"]:
                    del webhook["rules"]
            elif place.startswith("IPAMBlock."):
                # After a reboot, pods get new sandboxes, whose addresses are allocated again.
                spec = before[place]["spec"]
                before[place] = {"spec": {key: spec[key] for key in ("cidr", "affinity")}}
        subnets = take_calico_subnets(folder, before)
        now = objects(kubectl, is_real=folder.name == "real")
        if OWN_WEBHOOKS in before:
            by_name = {each["name"]: each for each in now[OWN_WEBHOOKS]["webhooks"]}
            stored = before[OWN_WEBHOOKS]["webhooks"]
            now[OWN_WEBHOOKS]["webhooks"] = [by_name[each["name"]] for each in stored]
        changed = lacks(now, before)
        lost = [each for each in changed if not any(part in each for part in ADDRESSES)]
        assert not lost, "\n".join(lost)
        kubectl("wait", "-n", "shop", "--for=condition=Ready", "pod", "-l", "app", "--timeout=60s")

        def annotated() -> dict[str, set[str]]:
            nodes = json.loads(kubectl("get", "nodes", "-o", "json"))["items"]
            found = {each["metadata"]["name"]: each["metadata"]["annotations"] for each in nodes}
            return {node: {*found[node].get(POD_SUBNETS, "").split(",")} for node in subnets}

        wait_for(f"the nodes are annotated with {subnets}", lambda: annotated() == subnets)
        (node, *_) = cluster.status()["nodes"]

        def page() -> str:
            return cluster.node(node["name"], "curl", "-s", "-m2", url, check=False).out

        url = f"http://{node['ip']}:30080"
        wait_for(f"{url} answers", lambda: WELCOME in page())
        if service := before.get("Service/shop/web6"):
            url = f"http://[{service['spec']['clusterIP']}]"
            wait_for(f"{url} answers", lambda: WELCOME in page())
        if "Gateway.gateway.networking.k8s.io/shop/door" in before:
            path = "jsonpath={.status.addresses[0].value}"
            url = f"http://{kubectl('get', '-n', 'shop', 'gateway/door', '-o', path)}/shop/"
            wait_for(f"{url} answers", lambda: WELCOME in page())
            check_announcement(cluster, kubectl, url)
        if folder.name in INSTALLED:
            check_pods_connect(cluster)
        if "racks" in folder.name:
            assert "spine-0" in cluster.podwire("trace", "node-0", "node-1").out
        if (folder / "changes.json").exists():
            check_journal(cluster, json.loads((folder / "changes.json").read_text()))
        if folder.name == "real":
            # Its webhook for roles and definitions has no server.  It was stored without RBAC,
            # so it lacks the nodes' roles, and does not need them.
            logged = cluster.podwire("logs", "controlplane").out
            assert {*re.findall("cannot create (.*?) yet", logged)} == {"the roles"}
        if folder.parent.name == "cluster-1":
            # The first release did not record a cluster's options.
            cluster.podwire("stop")
            assert "resumes with all" in cluster.podwire("start").out
    finally:
        cluster.podwire("down")
