"""Two machines among simulated nodes, with an etcd that only the first can reach and log in to."""

from __future__ import annotations

import subprocess
import sys
from typing import TYPE_CHECKING, Final, NamedTuple

import pytest

from tests.support.cluster.delivery import check_delivery
from tests.support.cluster.host_usage import usage_of
from tests.support.cluster.simulated_nodes import CLUSTER_FILE, add_simulated_nodes, wait_for_routes
from tests.support.etcd.etcd_auth_calls import ROOT
from tests.support.harness import wait_for
from tests.support.machines import Host, Hosts

if TYPE_CHECKING:
    from collections.abc import Iterator

# More than the neighbor table's limit for entries that are not permanent.
SIMULATED: Final = 1100
# About 3 kB are per node; the rest is for shared pages that the real node writes to.
MAX_GROWTH_KB: Final = 10
ETCD: Final = "127.0.0.1:12379"
SERVE: Final = """
import asyncio
from podwire.etcd.server import EtcdConfig, EtcdServer
from tests.support.etcd.etcd_auth_calls import populate
from tests.support.etcd.etcd_servers import role_env

async def serve():
    config = EtcdConfig(listen_port=12379, durability="memory", bcrypt_cost=4)
    async with EtcdServer(config, role_env()) as server:
        await populate(server.endpoint)
        print("ready", flush=True)
        await server.failed()

asyncio.run(serve())
"""


class Machines(NamedTuple):
    first: Host
    member: Host
    # What each simulated node has added to the memory of a real one.
    growth_kb: float


@pytest.fixture(scope="module")
def machines() -> Iterator[Machines]:
    with Hosts() as hosts:
        a, b = hosts.add("a"), hosts.add("b")
        with a.spawn([sys.executable, "-c", SERVE], stdout=subprocess.PIPE) as etcd:
            try:
                assert etcd.stdout is not None
                assert etcd.stdout.readline() == "ready\n"
                (file := hosts.directory / "cluster.yaml").write_text(CLUSTER_FILE)
                access = f"--etcd-endpoints=http://{ETCD}", f"--user={ROOT.user}:{ROOT.password}"
                a.podwire("up", "--detach", "--nodes=1", f"--listen={a.ip}", *access, str(file))
                # This starts the resident process, which lowers the PSS by sharing pages.
                a.node("node-0", "true")
                before_mb = usage_of([a], "Pss_Anon").memory_mb["node"]
                add_simulated_nodes(a, SIMULATED)
                wait_for_routes(a, "node-0", SIMULATED)
                growth_mb = usage_of([a], "Pss_Anon").memory_mb["node"] - before_mb
                b.env["PODWIRE_TOKEN"] = a.podwire("machines", "token").out.strip()
                b.podwire("machines", "join", a.ip, "--nodes=1", "--detach")
                yield Machines(a, b, 1000 * growth_mb / SIMULATED)
            finally:
                a.kill()


def test_nodes_among_many_reach_their_pods_and_remote_ones(machines: Machines) -> None:
    a, b, _ = machines
    wait_for_routes(a, "node-0", SIMULATED + 1)
    wait_for_routes(b, "node-1", SIMULATED + 1)
    assert check_delivery(a, pods_on_first=5)


def test_a_remote_node_takes_little_memory(machines: Machines) -> None:
    assert 0 < machines.growth_kb < MAX_GROWTH_KB


def test_a_member_has_one_connection_to_etcd_and_no_password(machines: Machines) -> None:
    b = machines.member
    stand_in = b.status()["controlplane"]["underlay"].removesuffix("101") + "51"
    assert len(b.run(["ss", "-Htn", "dst", stand_in]).out.splitlines()) == 1
    files = [path for path in b.disk.rglob("*") if path.is_file()]
    assert files
    assert not [path for path in files if ROOT.password.encode() in path.read_bytes()]


def test_a_partition_from_etcd_affects_only_one_node(machines: Machines) -> None:
    a, b, _ = machines
    key, route = "/coreos.com/network/subnets/10.191.0.0-24", "10.191.0.0/24"
    lease = '{"PublicIP":"172.17.99.1","BackendType":"vxlan","BackendData":{"VtepMAC":"%s"}}'
    etcdctl = "etcdctl", "--endpoints=http://172.17.0.51:2379"

    def has_route(host: Host, node: str) -> bool:
        return route in host.node(node, "ip", "route").out

    wait_for_routes(b, "node-1", SIMULATED + 1)
    a.podwire("cut", "node-1", "etcd")
    a.node("node-0", *etcdctl, "put", key, lease % "02:02:00:00:00:01")
    wait_for("node-0 has the route", lambda: has_route(a, "node-0"))
    assert not has_route(b, "node-1")
    a.podwire("heal")
    wait_for("node-1 has the route", lambda: has_route(b, "node-1"))
    assert b.node("node-1", *etcdctl, "del", key).out == "1\n"
