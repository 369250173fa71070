"""Calico's operator, in virtual time."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.calico.operator.core.kinds import definitions
from tests.support.cluster.operator_manifests import (
    NAME,
    installation,
    operator,
    operator_pod,
    resource,
)
from tests.support.networks.bgp_passwords import password_role

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow

SYSTEM = "calico-system"
POOL = "ippool/default-ipv4-ippool"


@pytest.fixture
def cluster(podwire_cluster: Cluster) -> Cluster:
    return podwire_cluster


def cluster_of(**options: Any) -> pytest.MarkDecorator:
    defaults = {"network": "calico", "nodes": 2, "rbac": True}
    return pytest.mark.podwire(time="virtual", **defaults | options)


async def start_operator(cluster: Cluster) -> None:
    await cluster.apply(operator())
    for kind in ("installations", "tigerastatuses"):
        await cluster.wait(f"crd/{kind}.operator.tigera.io", "condition=Established")


async def settled(cluster: Cluster, condition: str = "Available", name: str = "calico") -> str:
    """Wait for a condition of the Installation's current generation, and return its message."""
    generation = (await cluster.get("installation/default"))["metadata"]["generation"]

    def message(status: Any) -> list[str]:
        conditions = status.get("status", {}).get("conditions", ())
        true = (x for x in conditions if (x["type"], x["status"]) == (condition, "True"))
        return [x["message"] for x in true if x["observedGeneration"] >= generation]

    await cluster.wait(f"tigerastatus/{name}", "create")
    found = await cluster.until(lambda: cluster.get(f"tigerastatus/{name}"), message, timeout=300)
    return message(found)[0]


async def sh(cluster: Cluster, script: str) -> str:
    done = await cluster.exec("node-0", "sh", "-c", script)
    return done.stdout + done.stderr


async def reachable_pod(cluster: Cluster, name: str = "web") -> str:
    """Start a pod on node-1, and return its address once node-0 reaches it."""
    container = {"name": "main", "image": "busybox", "command": ["sleep", "9999"]}
    spec = {"nodeName": "node-1", "containers": [container]}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    )
    address: str = (await cluster.wait(f"pod/{name}"))["status"]["podIP"]
    await cluster.until(lambda: cluster.exec("node-0", "ping", "-c1", "-W1", address))
    return address


async def until_notes(cluster: Cluster, *texts: str) -> None:
    """Wait until diagnosis has nothing but one note for each text."""

    def are_expected(found: list[Any]) -> bool:
        pairs = zip(texts, found, strict=True)
        return len(found) == len(texts) and all(x.is_note and text in x.cause for text, x in pairs)

    await cluster.until(lambda: cluster.diagnose(notes=True), are_expected)


@pytest.mark.thorough("bare")
@pytest.mark.parametrize(
    "start",
    [
        pytest.param("supplied", marks=cluster_of(system_pods=True)),
        pytest.param("bare", marks=cluster_of(install_network=False)),
    ],
)
async def test_an_installation_decides_the_pool_the_tunnel_and_the_mtu(
    cluster: Cluster, start: str
) -> None:
    await start_operator(cluster)
    pool = {"cidr": "192.168.128.0/17", "encapsulation": "VXLAN", "blockSize": 28}
    await cluster.apply([installation(pool, bgp="Disabled", mtu=1400), resource("APIServer")])
    await settled(cluster)
    await cluster.wait("tigerastatus/apiserver", "condition=Available")

    address = await reachable_pod(cluster)
    assert int(address.split(".")[2]) >= 128
    routes = await sh(cluster, "ip route")
    assert "/28 via" in routes
    assert "vxlan.calico" in await sh(cluster, f"ip route get {address}")
    assert "mtu 1400" in (await cluster.exec("pod/web", "ip", "link", "show", "eth0")).stdout
    assert ":179" not in await sh(cluster, "ss -tln")
    listed = await sh(cluster, "kubectl get daemonsets,deployments -A")
    assert listed.count("calico-node") == 1
    assert listed.count(SYSTEM) == 3
    assert (await cluster.wait("installation/default", "condition=Ready"))["status"]["mtu"] == 1400
    await until_notes(cluster)


@cluster_of(system_pods=True)
async def test_later_edits_apply_while_the_operator_runs(cluster: Cluster) -> None:
    await start_operator(cluster)
    await cluster.apply(installation())
    await settled(cluster)
    assert (await cluster.get(POOL))["spec"]["ipipMode"] == "Always"

    async def edit(path: str, value: object) -> None:
        patch = json.dumps([{"op": "add", "path": f"/spec/calicoNetwork/{path}", "value": value}])
        done = await sh(cluster, f"kubectl patch installation default --type=json -p '{patch}'")
        assert "patched" in done

    await edit("ipPools/0/encapsulation", "VXLAN")
    await edit("ipPools/-", {"cidr": "10.99.0.0/16", "nodeSelector": "!all()"})
    await settled(cluster)
    assert (await cluster.get(POOL))["spec"]["vxlanMode"] == "Always"
    assert (await cluster.get("ippool/10.99.0.0-16"))["spec"]["nodeSelector"] == "!all()"

    changes = str(await cluster.changes())
    assert "Installation default" in changes
    assert "IPPool" not in changes

    await edit("nodeAddressAutodetectionV4", {"interface": "("})
    assert "container: calico-node" in await settled(cluster, "Degraded")
    await edit("nodeAddressAutodetectionV4", {"interface": "eth0"})
    await settled(cluster)

    password = {"secretKeyRef": {"name": "bgp", "key": "password"}}
    configuration = {"apiVersion": "projectcalico.org/v3", "kind": "BGPConfiguration"}
    spec = {"nodeMeshPassword": password}
    await sh(
        cluster, f"kubectl -n {SYSTEM} create secret generic bgp --from-literal=password=sesame"
    )
    await cluster.apply(password_role("bgp", namespace=SYSTEM))
    await cluster.apply({**configuration, "metadata": {"name": "default"}, "spec": spec})
    await cluster.until(
        lambda: sh(cluster, "cat /etc/calico/confd/config/bird.cfg"), lambda x: "sesame" in x
    )

    await edit("ipPools/0/blockSize", 27)
    assert "BlockSize cannot be modified" in await settled(cluster, "Degraded", "ippools")
    await edit("ipPools/0/blockSize", 26)

    await sh(cluster, f"kubectl -n {NAME} scale deployment {NAME} --replicas=0")
    await cluster.until(lambda: sh(cluster, f"kubectl -n {NAME} get pods"), lambda x: "No res" in x)
    await edit("mtu", 1300)
    await sh(cluster, f"kubectl -n {SYSTEM} set env daemonset/calico-node FELIX_VXLANPORT=1")
    await sh(cluster, f"kubectl -n {SYSTEM} rollout status daemonset/calico-node")
    assert "mtu 1450" in await sh(cluster, "ip link show vxlan.calico")
    await sh(cluster, f"kubectl -n {NAME} scale deployment {NAME} --replicas=1")
    await settled(cluster)
    device = await sh(cluster, "ip -d link show vxlan.calico")
    assert "mtu 1300" in device
    assert "dstport 4789" in device

    await sh(cluster, "systemctl stop felix")
    assert "awaiting 1 nodes" in await settled(cluster, "Progressing")
    async with cluster.poweroff("node-0"), cluster.poweroff("node-1"):
        pass
    await edit("mtu", 1350)
    await settled(cluster)
    await reachable_pod(cluster)


@cluster_of(system_pods=True)
async def test_a_pool_outside_the_pod_range_is_rejected_with_a_remedy(cluster: Cluster) -> None:
    await start_operator(cluster)
    await cluster.apply(installation({"cidr": "10.244.0.0/16"}))
    message = await settled(cluster, "Degraded")
    assert "with the pod range 10.244.0.0/16" in message
    await until_notes(cluster, message)

    assert "patched" in await sh(cluster, message.partition("its range: ")[2])
    await settled(cluster)
    await until_notes(cluster)


@cluster_of(system_pods=True)
async def test_other_fields_warn_and_the_hook_uninstalls(cluster: Cluster) -> None:
    await start_operator(cluster)
    with pytest.warns(UserWarning, match='linuxDataplane: "BPF" is not emulated: felix writes'):
        await cluster.apply(installation(linuxDataplane="BPF"))
    with pytest.warns(UserWarning, match="Whisker is not emulated"):
        await cluster.apply(resource("Whisker"))
    await settled(cluster)
    await until_notes(cluster, "linuxDataplane")

    await run_hook(cluster)
    await cluster.wait(f"namespace/{SYSTEM}", "delete", timeout=300)
    await cluster.wait("tigerastatus/calico", "delete")
    assert await cluster.get(POOL)
    finding = (await cluster.diagnose())[0]
    assert "operator has no Installation named default" in finding.cause
    pool = await cluster.get(POOL)
    await paste(cluster, finding.remedy)
    await settled(cluster)
    assert await cluster.get(POOL) == pool

    await sh(cluster, "kubectl delete installation default")
    await cluster.wait(f"namespace/{SYSTEM}", "delete", timeout=300)
    assert (await cluster.diagnose())[0].remedy.startswith("Create the deleted one again")


async def paste(cluster: Cluster, remedy: str) -> None:
    done = await cluster.exec("node-0", "sh", "-c", remedy.partition(": ")[2])
    assert done.exit_code == 0, done.stderr


async def what_is_missing(cluster: Cluster, text: str) -> str:
    """Wait for the only finding to have a text in its cause, and return its remedy."""
    found = await cluster.until(
        lambda: cluster.diagnose(notes=True), lambda x: len(x) == 1 and text in x[0].cause
    )
    assert found[0].kind == "network-not-installed"
    return found[0].remedy


@cluster_of(install_network=False)
async def test_remedies_continue_the_installation_with_the_operator(cluster: Cluster) -> None:
    await start_operator(cluster)
    creation = await what_is_missing(cluster, "has no Installation")
    await sh(cluster, f"kubectl -n {NAME} delete deployment {NAME}")
    assert (await what_is_missing(cluster, "can start.")).endswith("/calico.yaml")
    await cluster.until(lambda: sh(cluster, f"kubectl -n {NAME} get pods"), lambda x: "No res" in x)

    await paste(cluster, creation)
    assert (await what_is_missing(cluster, "has no operator")).endswith("/tigera-operator.yaml")
    *others, deployment = operator()
    await cluster.apply([*others, deployment | {"spec": deployment["spec"] | {"replicas": 0}}])
    await paste(cluster, await what_is_missing(cluster, "has 0 replicas"))
    await settled(cluster)
    await until_notes(cluster)


@cluster_of(install_network=False)
async def test_a_rejected_installation_is_why_the_network_is_missing(cluster: Cluster) -> None:
    await start_operator(cluster)
    await cluster.apply(installation({"cidr": "10.244.0.0/16"}))
    await paste(cluster, await what_is_missing(cluster, "IPPool 10.244.0.0/16 is not within"))
    await settled(cluster)
    await until_notes(cluster)


async def run_hook(cluster: Cluster) -> None:
    spec = {"template": {"spec": operator_pod("-pre-delete") | {"restartPolicy": "Never"}}}
    job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "hook"}, "spec": spec}
    await cluster.apply(job, namespace=NAME)
    await cluster.wait("job/hook", namespace=NAME)


@pytest.mark.parametrize(
    "remedy",
    [
        pytest.param("--network calico", marks=cluster_of(network="flannel", system_pods=True)),
        pytest.param("with --system-pods", marks=cluster_of()),
    ],
)
async def test_an_installation_without_effect_warns(cluster: Cluster, remedy: str) -> None:
    await cluster.apply([x for x in definitions() if x["spec"]["group"] == "operator.tigera.io"])
    await cluster.apply(operator())
    with pytest.warns(UserWarning, match=f"Installation default has no effect.*{remedy}"):
        await cluster.apply(installation())
    if "calico" in remedy:
        with pytest.raises(TimeoutError, match=f"calico does not run.*{remedy}"):
            await cluster.wait(f"deployment/{NAME}", namespace=NAME)
    else:
        await cluster.wait(f"deployment/{NAME}", namespace=NAME)
        await until_notes(cluster, remedy)

    await run_hook(cluster)
    await cluster.wait("installation/default", "delete")


@cluster_of(system_pods=True, ip_family="dual")
async def test_a_dual_stack_cluster_gets_a_pool_of_each_family(cluster: Cluster) -> None:
    await start_operator(cluster)
    await cluster.apply(installation())
    await settled(cluster)
    await reachable_pod(cluster)
    address = (await cluster.get("pod/web"))["status"]["podIPs"][1]["ip"]
    await cluster.until(lambda: cluster.exec("node-0", "ping", "-c1", "-W1", address))
    assert (await cluster.get("ippool/default-ipv6-ippool"))["metadata"]["labels"]
    await until_notes(cluster)
