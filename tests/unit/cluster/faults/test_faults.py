"""Faults as values, and how they are planned, stored, distributed and healed."""

from __future__ import annotations

import asyncio
import json
import logging
import socket
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.node_base.core.fault_state import (
    FaultState,
    Member,
    Report,
    faults_message,
    matches,
)
from podwire.cluster.faults.injector import Injector
from podwire.cluster.faults.stores import FileStore, MemoryStore
from podwire.emulator.base.control_frames import frame, request_frame
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.fault_kinds import KINDS
from podwire.emulator.host.control.in_process import InProcess
from podwire.emulator.host.sockets.control import ControlServer
from podwire.emulator.net.faults import (
    CRASH,
    DNS,
    KUBE_PROXY,
    POD,
    SELECTOR,
    SLOW,
    Impairment,
    LinkFault,
    ProcessFault,
    Target,
    from_json,
    impairments,
    machine,
    machines,
    to_json,
)

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.emulator.host.sockets.control import Call
    from podwire.emulator.kube.client.resource import Resource

CUT = Impairment(loss=100)
NAMES = ("a", "b", "c", "d", "")


def link(near: str, far: str = "", impairment: Impairment = CUT, **options: bool) -> LinkFault:
    return LinkFault(machines(*near), machines(*far), impairment, **options)


def broken(*faults: LinkFault) -> set[str]:
    """Return the affected directions as "ab"; "-" is the world outside the cluster."""
    return {
        f"{one or '-'}{two or '-'}"
        for one in NAMES
        for two in NAMES
        if impairments(faults, machine(one), machine(two))
    }


def test_a_fault_affects_only_the_links_between_its_sides() -> None:
    assert broken(link("a", "b")) == {"ab", "ba"}
    assert broken(link("a", "b", one_way=True)) == {"ab"}
    assert broken(link("ab", "cd")) == {"ac", "ca", "ad", "da", "bc", "cb", "bd", "db"}
    assert broken(link("abc")) == {
        pair for name in "abc" for other in "d-" for pair in (name + other, other + name)
    }


def test_all_faults_of_a_link_apply_and_the_highest_loss_comes_first() -> None:
    faults = (link("a", "b", Impairment(delay_s=0.1, mtu=1400)), link("a", "bc", Impairment(50)))
    assert [each.reason for each in impairments(faults, machine("b"), machine("a"))] == [
        "a ↔ b,c loses 50 % of packets (podwire heal)",
        "a ↔ b delays packets by 100 ms, drops packets larger than 1400 bytes (MTU) (podwire heal)",
    ]


def test_the_file_of_a_released_cluster_opens_and_keeps_its_keys(tmp_path: Path) -> None:
    rest = {"loss": 100, "one_way": False, "delay_s": 0, "jitter_s": 0, "rate": 0, "duplicate": 0}
    rest |= {"reorder": 0, "corrupt": 0, "port": 0, "pods": [], "program": "", "others": []}
    pods = [["default/a", "10.2.0.2"], ["shop/b", "10.2.1.2"]]
    dns = {"machines": ["kube-system/dns-1"], "pods": [["kube-system/dns-1", "10.2.0.3"]]}
    stored = [
        {**rest, "machines": ["node-0"], "others": ["etcd"], "loss": 30},
        {**rest, "machines": ["default/a"], "others": ["shop/b"], "pods": pods, "port": 80},
        {**rest, "machines": ["node-1"], "program": "kube-proxy", "loss": 0, "delay_s": 2},
        {**rest, **dns, "program": "dns", "port": 53},
    ]
    (tmp_path / "cuts.json").write_text(json.dumps(stored))
    _, faults = FileStore(tmp_path).read()
    assert [*map(str, faults)] == [
        "node-0 ↔ etcd loses 30 % of packets",
        "default/a ↔ shop/b (port 80) is cut",
        "node-1/kube-proxy syncs changes with a delay of 2000 ms",
        "cluster DNS is not responding",
    ]
    assert faults[1].far == (Target(POD, "b", "shop"),)
    for fault, old in zip(faults, stored, strict=True):
        assert to_json(fault, old["pods"]).items() >= old.items()
    assert from_json([*map(to_json, faults)]) == faults


@pytest.mark.parametrize("text", ["", "{}x", "[1]", '[{"machines": ["a"]}]'])
def test_a_damaged_file_is_named(tmp_path: Path, text: str) -> None:
    (tmp_path / "cuts.json").write_text(text)
    with pytest.raises(UsageError, match=r"cuts\.json: "):
        FileStore(tmp_path).read()


def obj(key: str, labels: dict[str, str] | None = None, **spec: Any) -> dict[str, Any]:
    namespace, _, name = key.rpartition("/")
    meta = {"namespace": namespace or "default", "name": name, "labels": labels or {}}
    return {"metadata": meta, "spec": spec}


OBJECTS = {
    "pods": [
        obj("web-1", {"app": "web", "tier": "front"}),
        obj("web-2", {"app": "web", "example.com/role": "x", "team/role": "x"}),
        obj("client"),
        obj("proxy", {"app": "proxy"}, hostNetwork=True, nodeName="node-0"),
        obj("shop/db-0", {"app": "db"}),
        obj("job/runner"),
    ],
    "deployments": [obj("web", template={}), obj("idle", template=obj("idle", {"app": "idle"}))],
    "statefulsets": [obj("shop/db", template={})],
    "services": [
        obj("web", selector={"app": "web"}, ports=[{"port": 80, "targetPort": 8080}]),
        obj("kubernetes"),
    ],
}


def injector() -> Injector:
    async def list_objects(resource: Resource) -> list[dict[str, Any]]:
        return OBJECTS.get(resource.plural, [])

    nodes = [{"name": f"node-{number}", "ip": f"172.17.4.20{number}"} for number in range(3)]
    for node, zone in zip(nodes, "aba", strict=True):
        node["zone"] = f"zone-{zone}"
    status = {"nodes": nodes, "controlplane": {"name": "controlplane"}, "etcd": {"name": "etcd"}}
    status |= {"clients": [], "routers": [], "topology": {}}
    return Injector(status, MemoryStore(InProcess()), None, list_objects)


@pytest.mark.parametrize(
    ("name", "namespace", "target", "shown"),
    [
        ("client", "default", (POD, "client", "default"), "default/client"),
        ("po/client", "default", (POD, "client", "default"), "po/client"),
        ("job/runner", "default", (POD, "runner", "job"), "job/runner"),
        ("deploy/web", "default", ("deployment", "web", "default"), "deploy/web"),
        ("deployments.apps/web", "default", ("deployment", "web", "default"), None),
        ("svc/web", "default", ("service", "web", "default"), None),
        ("shop/sts/db", "default", ("statefulset", "db", "shop"), None),
        ("sts/db", "shop", ("statefulset", "db", "shop"), "shop/sts/db"),
        ("app=web,tier=front", "default", (SELECTOR, "app=web,tier=front", "default"), None),
        ("app in (web,x)", "default", (SELECTOR, "app in (web,x)", "default"), None),
        ("shop/app=db", "default", (SELECTOR, "app=db", "shop"), None),
        ("team/role=x", "default", (SELECTOR, "team/role=x", "default"), None),
        ("default/example.com/role=x", "shop", (SELECTOR, "example.com/role=x", "default"), None),
        ("app=idle", "default", (SELECTOR, "app=idle", "default"), None),
    ],
)
async def test_a_target_is_planned_and_healed_by_its_name(
    name: str, namespace: str, target: tuple[str, str, str], shown: str | None
) -> None:
    cluster = injector()
    fault = await cluster.plan_link(name, "node-0", CUT, namespace=namespace)
    assert fault.near == (Target(*target),)
    await cluster.add([fault])
    assert str(from_json([to_json(fault)])[0]) == f"{shown or name} ↔ node-0 is cut"
    assert cluster.select(name, namespace=namespace) == cluster.select(shown or name) == (fault,)


@pytest.mark.parametrize(
    ("near", "far", "port", "error"),
    [
        ("node-0", "nod-1", 0, r"unknown name 'nod-1' \(available: node-0, .* mean node-1\?"),
        ("web", None, 0, r"did you mean pod default/web-1, default/web-2, or deployment/web\?"),
        ("deploy/wbe", None, 0, r"'wbe' not found in namespace 'default'.* deployment/web\?"),
        ("sts/db", None, 0, r"did you mean shop/statefulset/db\?"),
        ("app=wbe", None, 0, r"no pod matches the selector 'app=wbe'; did you mean app=web\?"),
        ("app=(", None, 0, "found"),
        ("a/configmap/b", None, 0, "'configmap' is not a kind that has pods"),
        ("client,node-0", "node-1", 0, "do not mix them on one side"),
        ("client", "app=proxy", 0, r"'proxy' uses its node's network .*; name node-0 instead"),
        ("client", "service/kubernetes", 0, "has no selector"),
        ("client", "pod/client", 0, "on both sides"),
        ("node-0", "node-1", 80, "needs pods on at least one side"),
        ("etcd", "controlplane", 0, "not emulated"),
        ("laptop", "node-0", 0, "start the laptop with"),
        (",", None, 0, "unknown name ','"),
    ],
)
async def test_an_impossible_link_is_rejected(
    near: str, far: str | None, port: int, error: str
) -> None:
    with pytest.raises(UsageError, match=error):
        await injector().plan_link(near, far, CUT._replace(port=port))


@pytest.mark.parametrize("mtu", [67, 65536, -1, 1400.5, "1400", True])
async def test_an_invalid_mtu_is_rejected(mtu: Any) -> None:
    with pytest.raises(UsageError, match="mtu must be"):
        await injector().plan_link("node-0", "node-1", Impairment(mtu=mtu))


async def test_a_zone_means_its_machines() -> None:
    cluster = injector()
    fault = await cluster.plan_link("zone-a", "zone-b", CUT)
    assert fault.link == "node-0,node-2 ↔ node-1"
    await cluster.add([fault])
    assert cluster.select("zone-b", "zone-a") == cluster.select("zone-a") == (fault,)
    crashes = await cluster.plan_process("zone-a", KINDS[CRASH])
    assert crashes == (ProcessFault(CRASH, "node-0"), ProcessFault(CRASH, "node-2"))


async def test_healing_selects_what_it_names() -> None:
    cluster = injector()
    pair, group, alone = [
        await cluster.plan_link(near, far, CUT)
        for near, far in (("node-0", "node-1"), ("node-0,node-1", "etcd"), ("node-2", None))
    ]
    (proxy,) = await cluster.plan_process("node-1/kube-proxy", KINDS[CRASH])
    await cluster.add([pair, group, alone, proxy])
    assert cluster.select("node-1") == (pair, group, proxy)
    assert cluster.select("node-1", "node-0") == (pair,)
    assert cluster.select("node-0", "etcd") == ()
    assert cluster.select(KUBE_PROXY) == cluster.select("node-1/kube-proxy") == (proxy,)
    await cluster.add([pair])
    await cluster.heal([pair, group])
    assert cluster.faults() == (alone, proxy, pair)


async def test_a_command_replaces_only_the_fault_of_the_same_link_and_port() -> None:
    cluster = injector()
    first, other, second = [
        await cluster.plan_link("client", "deploy/web", Impairment(loss=loss, port=port))
        for loss, port in ((10, 80), (10, 81), (20, 80))
    ]
    replaced = [await cluster.add([fault], replace=True) for fault in (first, other, second)]
    assert replaced == [(), (), (first,)]
    assert cluster.faults() == (other, second)


def test_a_deployment_matches_only_the_pods_of_its_replicasets() -> None:
    def owned_by(replicaset: str) -> bool:
        pod = obj("any", {"pod-template-hash": "abc"})
        pod["metadata"]["ownerReferences"] = [{"kind": "ReplicaSet", "name": replicaset}]
        return matches(Target("deployment", "web", "default"), pod, lambda _: None)

    assert [owned_by(name) for name in ("web-abc", "web-canary-abc")] == [True, False]


def test_late_messages_are_ignored_and_the_newer_claim_of_an_address_wins() -> None:
    state, web = FaultState(), Target(SELECTOR, "app=web", "default")
    faults = (LinkFault((web,)), ProcessFault(SLOW, program=DNS, delay_s=1))
    state.merge(faults_message(2, faults))
    state.merge(faults_message(1, ()))
    failed = Report("node-0", 5, (Member("10.2.0.2", "default/web", (web,)),))
    state.merge({"reports": [failed.to_json(), Report("node-0", 4).to_json()]})
    assert [each.pods for each in state.active()] == [(("default/web", "10.2.0.2"),), ()]
    heir = Report("node-1", 6, (Member("10.2.0.2", "default/other", ()),))
    state.merge({"reports": [heir.to_json()]})
    assert [each.pods for each in state.active()] == [(), ()]


async def test_a_message_that_waited_for_a_suspended_node_is_applied() -> None:
    received = asyncio.Event()

    async def set_faults(_: Call) -> None:
        received.set()

    ours, theirs = socket.socketpair()
    with ours:
        ours.sendall(request_frame("set_faults", {}) + frame({"id": 1, "cancel": True}))
    server = ControlServer({"set_faults": set_faults}, logging.getLogger("node"))
    await server.accept(*await asyncio.open_connection(sock=theirs))
    assert received.is_set()
