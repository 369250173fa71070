"""kube-proxy behind a real HTTP API: events in, rules and node ports out."""

from __future__ import annotations

import asyncio
import logging
import random
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.kubeproxy import daemon
from podwire.agents.kubeproxy.core.ruleset import NodeConfig, NodePort
from podwire.agents.kubeproxy.daemon import KubeProxyConfig, run_kubeproxy
from podwire.agents.kubeproxy.proxier import Proxier
from podwire.emulator.base.clock import real_clock
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, NODES, SERVICECIDRS, SERVICES
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.stack.hooks import AddressType
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables
from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
from podwire.emulator.net.stack.netfilter.nftables.command import run_nft
from tests.support.apiserver.kube_fakes import FakeApi
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator


class Kernel:
    """A node's kernel with nothing but tables; its root namespace is itself."""

    def __init__(self) -> None:
        self.root = self
        self.generation = 0
        self.sysctl: dict[str, int] = {}
        self.netfilter = Netfilter(self, clock=lambda: 0.0, rng=random.Random(1))

    def address_type(self, ip: int) -> AddressType:
        return AddressType.UNICAST

    def primary_address(self, dev: str, dst: int) -> int | None:
        return None

    def invalidate_flows(self) -> None:
        self.generation += 1

    def nat(self) -> str:
        return run_iptables(self.netfilter, ["-t", "nat", "-S"]).stdout


class Proxy:
    """A running kube-proxy, with its inputs and its notifications."""

    def __init__(self, api: FakeApi) -> None:
        self.api = api
        self.kernel = Kernel()
        self.opened: list[tuple[NodePort, ...]] = []
        self.ready = asyncio.Event()

    def config(self, mode: Any = "iptables", **more: Any) -> KubeProxyConfig:
        node = NodeConfig("node-a", "192.168.0.2", Prefix.parse("10.2.0.0/16"), mode=mode)
        return KubeProxyConfig(self.api.config, node, self.opened.append, **more)

    async def run(self, **more: Any) -> None:
        log = logging.getLogger("test.kubeproxy")
        env = RoleEnv(real_clock(), random.Random(1), log, lambda _: self.ready.set())
        await run_kubeproxy(self.config(**more), env, self.kernel)


@pytest.fixture
async def proxy() -> AsyncIterator[Proxy]:
    async with FakeApi() as api:
        yield Proxy(api)


def put_service(api: FakeApi, name: str, ip: str, protocol: str = "TCP", **port: int) -> None:
    api.put(SERVICES, {
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"clusterIP": ip, "ports": [{"port": 80, "protocol": protocol, **port}]},
    })  # fmt: skip


def put_endpoints(api: FakeApi, name: str, *ips: str, protocol: str = "TCP") -> None:
    labels = {"kubernetes.io/service-name": name}
    api.put(ENDPOINTSLICES, {
        "metadata": {"name": f"{name}-x", "namespace": "default", "labels": labels},
        "addressType": "IPv4",
        "ports": [{"name": "", "port": 8080, "protocol": protocol}],
        "endpoints": [{"addresses": [ip]} for ip in ips],
    })  # fmt: skip


async def test_services_and_endpoints_become_rules_and_open_ports(proxy: Proxy) -> None:
    put_service(proxy.api, "web", "10.3.0.10", nodePort=30080)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(proxy.run())
        await proxy.ready.wait()
        assert NodePort("tcp", 30080) not in sum(proxy.opened, ())
        assert "10.3.0.10" not in proxy.kernel.nat()
        put_endpoints(proxy.api, "web", "10.2.1.5")
        await until(lambda: "--to-destination 10.2.1.5:8080" in proxy.kernel.nat())
        await until(lambda: proxy.opened[-1:] == [(NodePort("tcp", 30080),)])
        put_endpoints(proxy.api, "web", "10.2.1.6")
        await until(lambda: "--to-destination 10.2.1.6:8080" in proxy.kernel.nat())
        assert "10.2.1.5" not in proxy.kernel.nat()
        proxy.api.remove(SERVICES, "default", "web")
        await until(lambda: proxy.opened[-1] == ())
        assert "10.2.1.6" not in proxy.kernel.nat()
        task.cancel()
    # Reported with the first rules, and then only when the ports change.
    assert proxy.opened == [(), (NodePort("tcp", 30080),), ()]


async def test_endpoints_of_the_nodes_zone_are_preferred_and_follow_it(proxy: Proxy) -> None:
    def put_node(zone: str) -> None:
        labels = {"topology.kubernetes.io/zone": zone}
        proxy.api.put(NODES, {"metadata": {"name": "node-a", "labels": labels}})

    put_service(proxy.api, "web", "10.3.0.10")
    put_node("near")
    proxy.api.put(ENDPOINTSLICES, {
        "metadata": {"name": "web-x", "namespace": "default",
                     "labels": {"kubernetes.io/service-name": "web"}},
        "addressType": "IPv4",
        "ports": [{"name": "", "port": 8080, "protocol": "TCP"}],
        "endpoints": [
            {"addresses": [ip], "hints": {"forZones": [{"name": zone}]}}
            for ip, zone in (("10.2.1.5", "near"), ("10.2.1.6", "far"))
        ],
    })  # fmt: skip

    def chosen() -> list[str]:
        return [ip for ip in ("10.2.1.5", "10.2.1.6") if f"{ip}:8080" in proxy.kernel.nat()]

    async with asyncio.TaskGroup() as group:
        task = group.create_task(proxy.run())
        await until(lambda: chosen() == ["10.2.1.5"])
        put_node("far")
        await until(lambda: chosen() == ["10.2.1.6"])
        task.cancel()


async def test_endpoint_changes_do_not_advance_the_applied_service_version(proxy: Proxy) -> None:
    all_versions, services = [0], [0]
    async with asyncio.TaskGroup() as group:
        running = proxy.run(on_applied=all_versions.append, on_services_applied=services.append)
        task = group.create_task(running)
        await proxy.ready.wait()
        put_endpoints(proxy.api, "web", "10.2.1.5")
        await until(lambda: all_versions[-1] > 0)
        assert services[-1] == 0
        put_service(proxy.api, "web", "10.3.0.10")
        await until(lambda: services[-1] == all_versions[-1])
        assert "--to-destination 10.2.1.5:8080" in proxy.kernel.nat()
        task.cancel()


async def test_a_partly_failed_restore_is_not_mistaken_for_the_previous_rules(
    proxy: Proxy, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    restore = Netfilter.restore_in_steps

    def refuse(self: Netfilter, text: str) -> Iterator[None]:
        yield from restore(self, text)
        if "--seconds 200 " in text:
            raise UsageError("iptables-restore: line 3 failed")

    def put(seconds: int) -> None:
        affinity = {"clientIP": {"timeoutSeconds": seconds}}
        spec = {"clusterIP": "10.3.0.10", "ports": [{"port": 80, "protocol": "TCP"}]}
        spec |= {"sessionAffinity": "ClientIP", "sessionAffinityConfig": affinity}
        proxy.api.put(SERVICES, {"metadata": {"name": "web", "namespace": "default"}, "spec": spec})

    monkeypatch.setattr(Netfilter, "restore_in_steps", refuse)
    put(100)
    put_endpoints(proxy.api, "web", "10.2.1.5")
    async with asyncio.TaskGroup() as group:
        task = group.create_task(proxy.run())
        await proxy.ready.wait()
        assert "--seconds 100 " in proxy.kernel.nat()
        put(200)
        await until(lambda: "line 3 failed" in caplog.text)
        assert "--seconds 200 " in proxy.kernel.nat()
        put(100)
        await until(lambda: "--seconds 100 " in proxy.kernel.nat())
        task.cancel()


async def test_a_burst_of_changes_is_one_sync(
    proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    restores = 0
    restore = Netfilter.restore

    def counted(self: Netfilter, text: str, **options: Any) -> None:
        nonlocal restores
        restores += 1
        restore(self, text, **options)

    monkeypatch.setattr(Netfilter, "restore", counted)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(proxy.run(min_sync_s=0.1))
        await proxy.ready.wait()
        for number in range(1, 101):
            put_service(proxy.api, f"s{number}", f"10.3.0.{number}")
            put_endpoints(proxy.api, f"s{number}", f"10.2.1.{number}")
        await until(lambda: "10.2.1.100:8080" in proxy.kernel.nat())
        task.cancel()
    assert restores < 20


async def test_an_sctp_service_gets_rules_but_no_port_of_the_host(proxy: Proxy) -> None:
    put_service(proxy.api, "odd", "10.3.0.11", protocol="SCTP", nodePort=30081)
    put_endpoints(proxy.api, "odd", "10.2.1.5", protocol="SCTP")
    async with asyncio.TaskGroup() as group:
        task = group.create_task(proxy.run())
        await proxy.ready.wait()
        assert "-m sctp -j DNAT --to-destination 10.2.1.5:8080" in proxy.kernel.nat()
        assert "-m sctp --dport 30081" in proxy.kernel.nat()
        task.cancel()
    assert proxy.opened == [()]


async def test_endpoints_of_another_protocol_are_ignored(proxy: Proxy) -> None:
    put_service(proxy.api, "dns", "10.3.0.11", protocol="UDP")
    put_endpoints(proxy.api, "dns", "10.2.1.5", protocol="TCP")
    async with asyncio.TaskGroup() as group:
        task = group.create_task(proxy.run())
        await proxy.ready.wait()
        assert "10.2.1.5" not in proxy.kernel.nat()
        put_endpoints(proxy.api, "dns", "10.2.1.5", protocol="UDP")
        await until(lambda: "10.2.1.5" in proxy.kernel.nat())
        task.cancel()


async def test_nftables_drops_packets_to_unallocated_cluster_ips(proxy: Proxy) -> None:
    def table() -> str:
        return run_nft(proxy.kernel.netfilter, ["list", "ruleset"]).stdout

    def put_cidrs(name: str, *cidrs: str) -> None:
        proxy.api.put(SERVICECIDRS, {"metadata": {"name": name}, "spec": {"cidrs": cidrs}})

    put_cidrs("kubernetes", "10.3.0.0/24")
    async with asyncio.TaskGroup() as group:
        task = group.create_task(proxy.run(mode="nftables"))
        await until(lambda: "ip daddr 10.3.0.0/24 drop" in table())
        put_cidrs("extra", "10.9.0.0/24", "fd00::/112")
        await until(lambda: "ip daddr { 10.3.0.0/24, 10.9.0.0/24 } drop" in table())
        proxy.api.remove(SERVICECIDRS, "", "extra")
        await until(lambda: "ip daddr 10.3.0.0/24 drop" in table())
        task.cancel()


async def test_rules_are_checked_again_only_after_a_change(
    proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    ticks, syncs = [], []
    next_tick, steps = daemon.next_tick, Proxier.steps
    monkeypatch.setattr(daemon, "next_tick", lambda *of: ticks.append(1) or next_tick(*of))
    monkeypatch.setattr(Proxier, "steps", lambda *of, **how: syncs.append(1) or steps(*of, **how))
    async with asyncio.TaskGroup() as group:
        task = group.create_task(proxy.run(resync_s=0.005))
        await until(lambda: len(ticks) > 10)
        assert len(syncs) == 2  # the second finds the first one's changes
        rules = proxy.kernel.nat()
        run_iptables(proxy.kernel.netfilter, ["-t", "nat", "-F", "PREROUTING"])
        assert proxy.kernel.nat() != rules
        await until(lambda: proxy.kernel.nat() == rules)
        task.cancel()
