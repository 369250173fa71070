"""Snapshots of real clusters in virtual time, in each state that the map must show."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import podwire
from podwire.cluster.client.status import machines_of
from podwire.diagnosis.core.causes import diagnose
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.net.steps import ROUTINE_DROPS
from podwire.emulator.net.topology import Address
from podwire.map.core.frame import Observation, frame_of
from podwire.map.core.probe.legs import path_of
from podwire.map.core.probe.overlay import overlay_of
from podwire.map.core.snapshot import LAYERS, Snapshot, View, root_namespace
from podwire.map.core.traffic import Reading, Traffic
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import evidence_of

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import Conversation
    from podwire.map.core.probe.legs import ProbePath

NETWORKS: Final = ("flannel", "calico", "gossip", "weave")
CLUSTERS: Final[dict[str, dict[str, Any]]] = {
    **{f"{each}-{n}": {"network": each, "nodes": n} for each in NETWORKS for n in (3, 8, 30)},
    "racks-4": {"network": "calico", "racks": 2, "nodes": 4, "clients": 1},
    "racks-30": {"network": "calico", "racks": 3, "nodes": 30, "clients": 1},
    "racks-flannel-8": {"network": "flannel", "racks": 2, "nodes": 8, "clients": 1},
    "dual-3": {"network": "flannel", "nodes": 3, "ip_family": "dual"},
    "dual-8": {"network": "calico", "nodes": 8, "ip_family": "dual"},
}
VIEW: Final = View(frozenset(LAYERS), "default")
CLIENT: Final = "load-generator-5c7d8f6b9-x2k4q"
LOOP: Final = "while true; do curl -s -m 0.5 -o /dev/null http://shop; sleep 0.3; done"
# How long the networks that have detours need to find one.
DETOUR_S: Final = {"gossip": 3.0, "weave": 65.0}


class Scenario(NamedTuple):
    """A cluster's state, with the path of a probe if there is one."""

    snapshot: Snapshot
    probe: ProbePath | None = None

    def frame(self, step: int | None = None, selected: str = "") -> dict[str, Any]:
        """Return what the page receives."""
        seen, view = Observation("podwire", self.snapshot), replace(VIEW, selected=selected)
        if self.probe is None:
            return frame_of(seen, view)
        view = replace(view, pinned=self.probe.pinned, version=self.probe.version)
        return frame_of(seen, view, overlay_of(self.probe, step))


def scenarios(name: str) -> dict[str, Scenario]:
    """Run one of ``CLUSTERS``: calm, with traffic, with a probe, with a cut link, and both."""
    found: dict[str, Scenario] = {}

    async def main() -> None:
        async with podwire.Cluster(time="virtual", **CLUSTERS[name]) as cluster:
            await _run(cluster, found, name)

    podwire.run(main, time="virtual", seed=0)
    return found


def grown(scenario: Scenario, nodes: int) -> Scenario:
    """Add copies of two nodes between the real ones, which is cheaper than running them."""
    evidence = scenario.snapshot.evidence.origin or scenario.snapshot.evidence
    topology, states = evidence.topology, dict(evidence.nodes)
    real, machines = topology.of_kind("node"), [*topology.machines]
    for number in range(len(real), nodes):
        model = real[number % 2]
        addresses = (Address(e.ip + number + 9, e.length) for e in model.nic.addresses)
        nic = replace(model.nic, addresses=tuple(addresses))
        copy = replace(model, name=f"node-{number}", interfaces=(nic,))
        machines.insert(machines.index(real[2]), copy)
        states[copy.name] = {**states[model.name], "links": [], "detours": {}}
    larger = replace(evidence, topology=replace(topology, machines=tuple(machines)), nodes=states)
    snapshot = replace(scenario.snapshot, evidence=larger.of_version(4))
    return scenario._replace(snapshot=snapshot)


def readings_of(evidence: Evidence, at: float) -> dict[str, Reading]:
    """Return the counters that the machines would report with these states."""
    readings = {}
    for name, node in evidence.nodes.items():
        root = root_namespace(node)
        nics = {nic.name for nic in evidence.topology.by_name[name].interfaces}
        devices = [each for each in root["devices"] if each["name"] in nics]
        nic_bytes = {each["name"]: each["rx_bytes"] + each["tx_bytes"] for each in devices}
        drops = sum(count for reason, count in root["drops"].items() if reason not in ROUTINE_DROPS)
        readings[name] = Reading({"nic_bytes": nic_bytes, "drops": drops}, at)
    return readings


async def observe(cluster: podwire.Cluster, seconds: int = 4) -> Snapshot:
    """Measure the traffic as the live map does, but read the cluster's state only twice."""
    machines, reports = cluster._machines, dict[str, list["Conversation"]]()

    async def listen(name: str, control: str) -> None:
        async with NodeClient(control, machines.transport) as node:
            async for report in node.changes(0.5, 1):
                reports.setdefault(name, []).extend(report["conversations"])

    traffic, evidence = Traffic(0), await evidence_of(cluster)
    async with asyncio.TaskGroup() as group:
        listed = machines_of(await machines.status())
        tasks = [group.create_task(listen(each["name"], each["control"])) for each in listed]
        for second in range(1, seconds + 1):
            await asyncio.sleep(1)
            evidence = await evidence_of(cluster) if second == seconds else evidence
            traffic.update(
                evidence, reports, second, readings_of(evidence, second // seconds * seconds)
            )
            reports.clear()
        for task in tasks:
            task.cancel()
    findings = tuple(each for each in diagnose(evidence) if not each.is_note)
    return Snapshot(evidence, findings, traffic.flows(), traffic.loads(), traffic.nic_loads())


async def _run(cluster: podwire.Cluster, found: dict[str, Scenario], name: str) -> None:
    api, machines, count = cluster._api.client, cluster._machines, len(cluster.nodes)
    far = f"node-{count * 2 // 3}"
    pods = (
        pod("redis-0", "node-0", image="redis", app="redis"),
        pod("shop-frontend-7d9c5b8f4d-zhqgs", "node-1", app="shop"),
        pod("shop-frontend-7d9c5b8f4d-m6pjg", far, app="shop"),
    )
    shop = service("shop", type="LoadBalancer", ipFamilyPolicy="PreferDualStack")
    for each in (*pods, shop, service("redis", ports=[{"port": 6379}])):
        await cluster.apply(each)
    for each in pods:
        await cluster.wait(f"pod/{each['metadata']['name']}")
    await cluster.wait("service/shop", "served")
    await asyncio.sleep(3)  # of virtual time, for cluster DNS and its routes

    async def probe() -> ProbePath:
        # node-1 is in another rack than the client, and ``far`` is behind the cut link.
        through = pods[2 if "cut" in found else 1]["metadata"]["name"]
        target = f"{through}:80" if "cut" in found or "racks" in name else "shop:80"
        version = 6 if "ip_family" in CLUSTERS[name] else 0
        return path_of(await machines.trace(api, "default", CLIENT, target, False, False, version))

    found["calm"] = Scenario(Snapshot(await evidence_of(cluster)))
    await cluster.apply(pod(CLIENT, "node-0", image="curlimages/curl", command=["sh", "-c", LOOP]))
    await cluster.wait(f"pod/{CLIENT}")
    found["traffic"] = Scenario(await observe(cluster))
    found["probe"] = Scenario(found["traffic"].snapshot, await probe())
    async with cluster.cut("node-0", far):
        await asyncio.sleep(DETOUR_S.get(CLUSTERS[name]["network"], 0))
        found["cut"] = Scenario(await observe(cluster))
        found["cut-probe"] = Scenario(found["cut"].snapshot, await probe())
