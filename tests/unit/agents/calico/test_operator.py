"""The decisions of Calico's operator."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.calico.operator.core import status
from podwire.agents.calico.operator.core.ignored import warnings
from podwire.agents.calico.operator.core.installation import completed, node_settings
from podwire.agents.calico.operator.core.pools import ip_pool, pool_changes
from podwire.agents.calico.operator.core.workloads import check_manifest, restored, typha_replicas
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix
from tests.support.cluster.operator_manifests import installation, resource

Object = dict[str, Any]

V4, V6 = "10.0.0.0/16", "fd00::/64"
OTHER = {"metadata": {"name": "other"}, "spec": {"cidr": "10.9.0.0/16"}}


def pools_of(obj: Object, *present: Object, ranges: tuple[str, ...] = (V4,)) -> list[Object]:
    spec = completed(obj, present, [Prefix.parse_any(each) for each in ranges])
    return list(spec["calicoNetwork"]["ipPools"])


def test_without_pools_each_pod_range_gets_one_with_the_defaults_of_its_family() -> None:
    found = [ip_pool(each) for each in pools_of(installation(), ranges=(V4, V6))]
    fields = ("cidr", "ipipMode", "vxlanMode", "natOutgoing", "blockSize")
    assert {x["metadata"]["name"]: [x["spec"][y] for y in fields] for x in found} == {
        "default-ipv4-ippool": [V4, "Always", "Never", True, 26],
        "default-ipv6-ippool": [V6, "Never", "Never", False, 122],
    }


def test_existing_pools_end_the_default_pool_and_the_limit_of_the_range() -> None:
    assert pools_of(installation(), OTHER) == []
    pools = pools_of(installation({"cidr": "10.9.0.0/16"}, {"cidr": V4}, {"cidr": V6}), OTHER)
    names = ["other", "10.0.0.0-16", "fd00.0000.0000.0000.0000.0000.0000.0000-64"]
    assert [each["name"] for each in pools] == names


def test_each_field_of_a_pool_reaches_its_ip_pool() -> None:
    same = {"cidr": V4, "blockSize": 24, "nodeSelector": "has(a)", "allowedUses": ["Workload"]}
    same |= {"disableBGPExport": True, "assignmentMode": "Manual"}
    own = {"name": "a", "encapsulation": "VXLANCrossSubnet", "natOutgoing": "Disabled"}
    (pool,) = pools_of(installation({**same, **own, "disableNewAllocations": True}))
    modes = {"ipipMode": "Never", "vxlanMode": "CrossSubnet"}
    assert ip_pool(pool)["spec"] == {**same, **modes, "natOutgoing": False, "disabled": True}


@pytest.mark.parametrize(
    ("obj", "error"),
    [
        (installation({"cidr": "10.0.0.0/8"}), "not within .* the pod range 10.0.0.0/8, "),
        (installation({"cidr": V6}), "--ip-family dual"),
        (installation({"cidr": "10.0.0.0"}), r"CIDR \(10.0.0.0\) is invalid"),
        (installation({"cidr": 5}), r"CIDR \(5\) is invalid"),
        (installation(ipPools="all"), "must be a list"),
        (installation({"cidr": V4}, {"cidr": V4}), "specified more than once"),
        (installation({"cidr": V4, "encapsulation": "GRE"}), "GRE is invalid for encapsulation"),
        (installation({"cidr": V4, "natOutgoing": True}), "True is invalid for natOutgoing"),
        (installation(bgp="Off"), "Off is invalid"),
        (installation(bgp="Disabled"), "IPIP, which requires that BGP is enabled"),
        (installation(mtu="big"), "must be a number"),
        (
            installation(nodeAddressAutodetectionV4={"firstFound": True, "interface": "eth0"}),
            "has firstFound and interface",
        ),
    ],
)
def test_an_invalid_installation_is_rejected(obj: Object, error: str) -> None:
    with pytest.raises(UsageError, match=error):
        node_settings(completed(obj, (), [Prefix.parse(V4)]))


def test_a_dual_stack_cluster_needs_a_pool_of_each_family() -> None:
    with pytest.raises(UsageError, match=f"without IPv6 .*ipPools/-.*{V6}"):
        pools_of(installation({"cidr": V4}), ranges=(V4, V6))


@pytest.mark.parametrize(
    ("fields", "method"),
    [
        ({}, "first-found"),
        ({"firstFound": False, "interface": "eth.*"}, "interface=eth.*"),
        ({"skipInterface": "tun0"}, "skip-interface=tun0"),
        ({"canReach": "10.1.0.1"}, "can-reach=10.1.0.1"),
        ({"cidrs": [V4, "10.1.0.0/16"]}, f"cidr={V4},10.1.0.0/16"),
        ({"kubernetes": "NodeInternalIP"}, "kubernetes-internal-ip"),
    ],
)
def test_address_detection_becomes_a_method(fields: Object, method: str) -> None:
    spec = completed(installation(nodeAddressAutodetectionV4=fields), (), [Prefix.parse(V4)])
    assert node_settings(spec).autodetection == method


def test_the_operator_changes_only_its_own_pools() -> None:
    (pool,) = pools_of(installation({"cidr": V4, "name": "a"}))
    own, edited = ip_pool(pool), pool | {"encapsulation": "None"}
    assert pool_changes([pool], [OTHER]).created == [own]
    assert not any(pool_changes([pool], [own, OTHER]))
    assert pool_changes([edited], [own]).patched == [ip_pool(edited)]
    assert pool_changes([], [own, OTHER]).deleted == ["a"]

    users = {**own, "metadata": {"name": "a"}}
    assert pool_changes([pool], [users]).patched == [own]
    with pytest.raises(UsageError, match="not owned by the operator"):
        pool_changes([edited], [users])


def test_the_daemon_set_of_a_manifest_is_not_replaced() -> None:
    metadata = {"name": "calico-node", "namespace": "kube-system"}
    check_manifest({"metadata": metadata})
    writes = [{"manager": "podwire", "operation": "Update"}, {"subresource": "status"}]
    check_manifest({"metadata": {**metadata, "managedFields": writes}})
    with pytest.raises(UsageError, match="kubectl -n kube-system delete daemonset/calico-node"):
        check_manifest({"metadata": {**metadata, "managedFields": [{"manager": "kubectl"}]}})


def test_a_restart_survives_the_undoing_of_edits() -> None:
    def workload(pod: Object, **annotations: str) -> Object:
        template = {"metadata": {"annotations": annotations}, "spec": pod}
        return {"metadata": {}, "spec": {"template": template}}

    bare = {"metadata": {}, "spec": {"template": {"metadata": {}}}}
    assert restored(bare, workload({})) == workload({})
    found = workload({"nodeSelector": {"a": "b"}}, restartedAt="now", config="old")
    assert restored(found, workload({}, config="new")) == workload(
        {}, restartedAt="now", config="new"
    )


def test_typha_grows_with_the_nodes() -> None:
    assert [typha_replicas(each) for each in (2, 3, 4, 5, 399, 400)] == [1, 2, 2, 3, 3, 4]


@pytest.mark.parametrize(
    ("changed", "message"),
    [
        ({}, "All objects available"),
        ({"observedGeneration": 1}, "update is being processed"),
        ({"updatedNumberScheduled": 1}, "update is rolling out (1 out of 2 updated)"),
        ({"numberAvailable": 1}, 'DaemonSet "a/b" is not available (awaiting 1 nodes)'),
    ],
)
def test_the_state_follows_a_daemon_set(changed: Object, message: str) -> None:
    fields = ("observedGeneration", "desiredNumberScheduled", "updatedNumberScheduled")
    counts = dict.fromkeys((*fields, "numberAvailable"), 2) | changed
    metadata = {"namespace": "a", "name": "b", "generation": 2}
    state = status.state_of([{"kind": "DaemonSet", "metadata": metadata, "status": counts}], ())
    assert state.condition == ("Progressing" if changed else "Available")
    assert state.message.endswith(message)


def test_a_condition_keeps_its_time_until_it_changes() -> None:
    earlier = {"status": {"conditions": status.conditions(status.ALL_AVAILABLE, {}, 1, 0)}}
    later = status.conditions(status.invalid("why"), earlier, 2, 1)
    assert [(x["status"], x["message"], x["lastTransitionTime"][-2]) for x in later] == [
        ("False", "", "1"),
        ("False", "", "0"),
        ("True", "why", "1"),
    ]


def test_defaults_images_and_empty_fields_are_silent() -> None:
    fields = {"registry": "mirror", "kubernetesProvider": "", "controlPlaneTolerations": []}
    obj = resource("Installation", **fields, nonPrivileged="Disabled")
    obj["spec"] = completed(obj, (), [Prefix.parse(V4)])
    assert [*warnings(obj), *warnings(resource("APIServer"))] == []


@pytest.mark.parametrize(
    ("obj", "start"),
    [
        (resource("Installation", "other"), "the operator reads only the Installation"),
        (resource("Installation", nodeMetricsPort=9091), "spec.nodeMetricsPort: 9091 is not"),
        (resource("Installation", cni={"ipam": {"type": "HostLocal"}}), "spec.cni.ipam.type: "),
        (resource("APIServer", logging={"level": "x" * 40}), "spec.logging.level is not"),
        (installation({"cidr": V4, "new": 1}), "spec.calicoNetwork.ipPools.new: 1"),
        (resource("Goldmane"), "Goldmane is not emulated"),
    ],
)
def test_anything_else_warns(obj: Object, start: str) -> None:
    assert [each[: len(start)] for each in warnings(obj)] == [start]
