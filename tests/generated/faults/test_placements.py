"""A fault of pods has one effect, wherever the client runs and however it reaches the server."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import pytest

import podwire
from tests.generated.faults import traffic
from tests.generated.faults.traffic import Datagrams, Exchange, Ledger
from tests.support import builders

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

POD_PORT: Final = 7000
SERVICE_PORT: Final = 8080
DELAY_MS: Final = 100
# The server is on node-1, so each client finds it behind its own, the server's and a third node.
CLIENTS: Final = {"near": "node-1", "far": "node-0", "host-near": "node-1", "host-far": "node-0"}
HOSTS: Final = "node-0,node-1"


class Route(NamedTuple):
    client: str
    access: str
    address: tuple[str, int]


class Fault(NamedTuple):
    """``sides`` follow from the client to the server."""

    sides: tuple[str, ...]
    # The clients whose requests, and whose responses, suffer it.
    requests: tuple[str, ...]
    responses: tuple[str, ...]
    one_way: bool = False


_PODS: Final = ("near", "far")
_ALL: Final = (*CLIENTS,)
FAULTS: Final = (
    Fault(("server",), _ALL, _ALL),
    Fault(("service/cluster",), (), _ALL, one_way=True),
    Fault(("role=client",), _PODS, _PODS),
    Fault(("group=all",), _ALL, _ALL),
    Fault(("group=all",), _PODS, _ALL, one_way=True),
    Fault(("role=client", "service/cluster"), _PODS, _PODS),
    Fault(("role=client", "server"), _PODS, (), one_way=True),
    Fault(("server", "role=client"), (), _PODS, one_way=True),
    Fault(("group=all", "group=all"), _PODS, _PODS),
    Fault((HOSTS, "server"), _ALL, _ALL),
)


def manifests() -> Iterator[dict[str, Any]]:
    for name, node in {"server": "node-1", **CLIENTS}.items():
        labels = {"app": name}
        if not name.startswith("host"):
            labels |= {"group": "all", "role": "client" if name in CLIENTS else "server"}
        yield builders.pod(
            name,
            node,
            image="busybox",
            command=builders.SLEEP,
            labels=labels,
            hostNetwork=name.startswith("host"),
        )
    ports = [{"protocol": "UDP", "port": SERVICE_PORT, "targetPort": POD_PORT}]
    for policy in ("Cluster", "Local"):
        yield builders.service(
            policy.lower(), "server", type="LoadBalancer", ports=ports, externalTrafficPolicy=policy
        )


async def routes_of(cluster: podwire.Cluster) -> list[Route]:
    addresses = {"pod": ((await cluster.get("pod/server"))["status"]["podIP"], POD_PORT)}
    for name, nodes in (("cluster", cluster.nodes), ("local", ["node-1"])):
        await cluster.wait(f"service/{name}", "served")
        service = await cluster.get(f"service/{name}")
        balancer = service["status"]["loadBalancer"]["ingress"][0]["ip"]
        addresses[f"{name} ClusterIP"] = service["spec"]["clusterIP"], SERVICE_PORT
        addresses[f"{name} LoadBalancer"] = balancer, SERVICE_PORT
        for node in nodes:
            port = service["spec"]["ports"][0]["nodePort"]
            addresses[f"{name} NodePort of {node}"] = cluster.node(node).address, port
    return [Route(client, *each) for client in CLIENTS for each in addresses.items()]


async def delays_ms(cluster: podwire.Cluster, ledger: Ledger, route: Route) -> list[int | None]:
    """Return the delays of a new flow's two requests and their responses; None is a loss."""
    exchange = Exchange()
    network = cluster.network(route.client)
    with await traffic.connect(ledger, network, "udp", route.address) as flow:
        for _ in range(2):
            flow.send(exchange, 32)
            await asyncio.sleep(5 * DELAY_MS / 1000)
    found: list[int | None] = []
    for leg in (exchange.requests, exchange.responses):
        arrivals = dict(leg.arrivals)
        found += [
            round((arrivals[number] - at) * 100) * 10 if number in arrivals else None
            for number, at in leg.sent.items()
        ]
    return found


def expected_ms(fault: Fault, port: int, route: Route, *, is_cut: bool) -> list[int | None]:
    has_port = port in (0, POD_PORT, route.address[1])
    request, response = (
        (None if is_cut else DELAY_MS) if has_port and route.client in clients else 0
        for clients in (fault.requests, fault.responses)
    )
    return [None, None] if request is None else [request, request, response, response]


async def outside_ms(cluster: podwire.Cluster, address: tuple[str, int]) -> int:
    """Return the time that a machine outside the cluster takes to connect."""
    url = "http://{}:{}/".format(*address)
    done = await cluster.exec("client-0", "curl", "-so", "/dev/null", "-w", "%{time_connect}", url)
    return round(float(done.stdout) * 100) * 10


async def check_from_outside(cluster: podwire.Cluster) -> None:
    await cluster.apply(builders.pod("web", "node-1", image="nginx", labels={"app": "web"}))
    ports = [{"port": SERVICE_PORT, "targetPort": 80}]
    addresses = []
    for policy, nodes in (("Cluster", cluster.nodes), ("Local", ["node-1"])):
        name = f"web-{policy.lower()}"
        await cluster.apply(
            builders.service(
                name, "web", type="LoadBalancer", ports=ports, externalTrafficPolicy=policy
            )
        )
        await cluster.wait(f"service/{name}", "served")
        await cluster.wait(f"service/{name}", "condition=podwire.dev/Announced")
        service = await cluster.get(f"service/{name}")
        addresses.append((service["status"]["loadBalancer"]["ingress"][0]["ip"], SERVICE_PORT))
        port = service["spec"]["ports"][0]["nodePort"]
        addresses += [(cluster.node(node).address, port) for node in nodes]
    assert [await outside_ms(cluster, each) for each in addresses] == [0] * len(addresses)
    for sides, port in itertools.product((["web"], ["client-0", "web"]), (0, 80, SERVICE_PORT)):
        async with cluster.impair(*sides, delay=DELAY_MS / 1000, port=port):
            found = {each: await outside_ms(cluster, each) for each in addresses}
        wanted = {each: 2 * DELAY_MS * (port in (0, 80, each[1])) for each in addresses}
        assert found == wanted, (sides, port)


async def check(cluster: podwire.Cluster) -> None:
    ledger = Ledger()
    await cluster.apply([*manifests()])
    for name in ("server", *CLIENTS):
        await cluster.wait(f"pod/{name}")
    routes = await routes_of(cluster)
    endpoint, _ = await cluster.network("server").create_datagram_endpoint(
        lambda: Datagrams(ledger), routes[0].address
    )

    async def measure() -> list[list[int | None]]:
        return await asyncio.gather(*(delays_ms(cluster, ledger, each) for each in routes))

    wrong = []
    with contextlib.closing(endpoint):
        async with asyncio.timeout(60):
            while await measure() != [[0] * 4] * len(routes):
                pass
        cases = [*itertools.product(FAULTS, (0, POD_PORT, SERVICE_PORT), [False])]
        # With a port, a cut spares ARP.
        cases += itertools.product(FAULTS, [POD_PORT], [True])
        for fault, port, is_cut in cases:
            effect = {"loss": 100} if is_cut else {"delay": DELAY_MS / 1000}
            async with cluster.impair(*fault.sides, one_way=fault.one_way, port=port, **effect):
                found = await measure()
            wrong += [
                f"{fault.sides} {fault.one_way=} {port=}, {route.client} to {route.access}: {each}"
                for route, each in zip(routes, found, strict=True)
                if each != expected_ms(fault, port, route, is_cut=is_cut)
            ]
    assert not wrong, "\n".join(wrong)
    await check_from_outside(cluster)


@pytest.mark.slow
@pytest.mark.thorough("calico", "gossip", "nftables")
@pytest.mark.parametrize("variant", ["flannel", "calico", "gossip", "nftables"])
def test_the_effect_is_the_same_everywhere(variant: str, tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    network, mode = ("flannel", variant) if variant == "nftables" else (variant, "iptables")
    setting = f"network: {{type: {network}}}\nkubeProxy: {{mode: {mode}}}"
    file.write_text(f"apiVersion: podwire.dev/v1alpha1\nkind: Cluster\nnodes: 3\n{setting}")

    async def scenario() -> None:
        async with podwire.Cluster(file, clients=1, time="virtual", dns=False) as cluster:
            await check(cluster)

    podwire.run(scenario, time="virtual")
