"""A whole cluster in one process and in virtual time: control plane, nodes, and their pods.

    async def story(world: World) -> None:
        cluster = await VirtualCluster.start(world, network, tmp_path, nodes=3)
        ...  # five minutes pass in a second

    simulate(story)

It runs the same code as the processes of ``podwire up``: etcd, API server, controllers, scheduler,
and on each node a kernel, the network's daemons, kube-proxy and the kubelet.  What only real
clients need is missing: TLS, and the kubelets' own servers.
"""

from __future__ import annotations

import asyncio
import dataclasses
import functools
from typing import TYPE_CHECKING, Any, Final

from aiohttp import web
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from podwire.agents.apiserver.config import ApiServerConfig, UserInfo
from podwire.agents.apiserver.daemon import serve_at
from podwire.agents.apiserver.inside import InsideAccess
from podwire.agents.apiserver.rbac.component_tokens import component_token
from podwire.agents.apiserver.storage.etcd_store import EtcdStore
from podwire.agents.controllers import ControllersConfig, NodeTimings, run_controllers
from podwire.agents.kubelet.config import KubeletConfig
from podwire.agents.kubelet.daemon import run_kubelet
from podwire.agents.kubeproxy.core.ruleset import NodeConfig as ProxyNode
from podwire.agents.kubeproxy.daemon import KubeProxyConfig, run_kubeproxy
from podwire.agents.node.boot import write_resolv_conf
from podwire.agents.node.core.cuts import KUBE_PROXY
from podwire.agents.node.program_faults import ProgramFaults
from podwire.agents.node.progress import Progress
from podwire.agents.pod_network import ControlPlane
from podwire.agents.scheduler.daemon import SchedulerConfig, run_scheduler
from podwire.emulator.cluster.spec.timings import DEFAULT_TIMINGS, Timings
from podwire.emulator.cluster.virtual.simulated import NODE_NETWORK, SimulatedNode, entry_of
from podwire.emulator.cluster.virtual.simulated_servers import (
    API_PORT,
    API_SERVER,
    ETCD,
    ETCD_PORT,
    join_to_segment,
    start_etcd,
)
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.sim.segment import Segment
from podwire.etcd.client import EtcdClient
from podwire.etcd.core.access import NO_ACCESS

if TYPE_CHECKING:
    import random
    from collections.abc import Callable
    from pathlib import Path

    from podwire.agents.kubelet.daemon import Kubelet
    from podwire.agents.kubeproxy.core.model import Mode
    from podwire.agents.pod_network import Network
    from podwire.emulator.net.sim.world import World
    from podwire.emulator.net.stack.kernel import Kernel

TOKEN: Final = "virtual"
ADMIN: Final = KubeConfig(f"http://{API_SERVER}:{API_PORT}", token=TOKEN)
SERVICE_CIDR: Final = "10.3.0.0/16"
CLUSTER_DNS: Final = "10.3.0.10"
BALANCER_POOL: Final = "172.17.7.128/25"
START_WITHIN_S: Final = 60.0


def access_of(user: str, *, rbac: bool) -> KubeConfig:
    """The access of one of the cluster's programs: that of a user of its own if rights differ."""
    return dataclasses.replace(ADMIN, token=component_token(TOKEN, user)) if rbac else ADMIN


class VirtualNode(SimulatedNode):
    """A node with kube-proxy and a kubelet."""

    kubelet: Kubelet
    # How new the Services are whose rules kube-proxy has applied.
    rules: Progress
    # What lets its programs fail; it outlives a crash.
    programs: ProgramFaults
    dns: str = ""
    heartbeat_s: float = DEFAULT_TIMINGS.heartbeat_s
    has_rbac: bool = False
    proxy_mode: Mode = "iptables"

    def start(self) -> None:
        """See ``SimulatedNode``."""
        account = f"system:serviceaccount:kube-system:{self._config.pod_network.account}"
        access = access_of(account, rbac=self.has_rbac)
        self._config = dataclasses.replace(self._config, kubeconfig=access)
        super().start()

    async def _run(self, etcd: EtcdClient) -> None:
        self.rules, self.service_rules = Progress(), Progress()
        write_resolv_conf(self._config)
        async with asyncio.TaskGroup() as group:
            group.create_task(super()._run(etcd), name="daemons")
            group.create_task(self._run_kubeproxy(), name="kube-proxy")
            group.create_task(self._run_kubelet(), name="kubelet")

    def _awaited_daemons(self) -> set[str]:
        return {*super()._awaited_daemons(), "kube-proxy", "kubelet"}

    async def _run_kubeproxy(self) -> None:
        config = self._config
        proxy = KubeProxyConfig(
            access_of("system:kube-proxy", rbac=self.has_rbac),
            ProxyNode(
                self.name,
                format_ip(config.ip),
                cluster_cidr=config.pod_network.pod_cidr,
                mode=self.proxy_mode,
            ),
            on_applied=self.rules.reach,
            on_services_applied=self.service_rules.reach,
            servers=self.servers,
        )
        env = self._daemon_env("kube-proxy")

        async def run(on_ready: Callable[[str], None]) -> None:
            await run_kubeproxy(proxy, dataclasses.replace(env, on_ready=on_ready), self.kernel)

        await self.programs.run(KUBE_PROXY, run, env.ready)

    async def _run_kubelet(self) -> None:
        config = self._config
        kubelet = KubeletConfig(
            self.name,
            format_ip(config.ip),
            "",
            access_of(f"system:node:{self.name}", rbac=self.has_rbac),
            config.root,
            listen_host="",
            listen_port=0,
            cluster_dns=self.dns,
            heartbeat_s=self.heartbeat_s,
            has_rbac=self.has_rbac,
        )

        def created(made: Kubelet) -> None:
            self.kubelet = made

        await run_kubelet(
            kubelet,
            self._daemon_env("kubelet"),
            self.kernel,
            self.network.plugin,
            self.sockets,
            servers=self.servers,
            on_created=created,
        )


class VirtualCluster:
    """A cluster in a world; it ends with it."""

    def __init__(
        self, world: World, segment: Segment, network: Network, nodes: list[VirtualNode]
    ) -> None:
        self.world = world
        self.network = network
        self.nodes = nodes
        self.servers = {"controlplane": API_SERVER, "etcd": ETCD}
        self._segment = segment

    def make_client(self) -> RestClient:
        """A client of the API server, on a machine of its own."""
        return RestClient(ADMIN, rng=self.world.rng("client"))

    def machines(self) -> dict[str, tuple[int, Kernel]]:
        """The addresses and kernels of all machines that are up, by name."""
        names = (*self.servers, *(node.name for node in self.nodes))
        return {name: found for name in names if (found := self._segment.find(name)) is not None}

    async def until_ready(self) -> None:
        """Return when the daemons of all nodes are ready."""
        await self.world.until(
            lambda: all(node.is_ready for node in self.nodes),
            within_s=START_WITHIN_S,
            what="every node's daemons are ready",
        )

    async def stop(self) -> None:
        """End all machines."""
        for node in self.nodes:
            if node.host.is_up:
                await node.crash()
        for name in self.servers:
            await self.world.fabric.find(name).crash()

    @classmethod
    async def start(
        cls,
        world: World,
        network: Network,
        root: Path,
        *,
        nodes: int = 3,
        dns: bool = True,
        timings: Timings = DEFAULT_TIMINGS,
        rbac: bool = False,
        proxy_mode: Mode = "iptables",
        emulates_control: bool = True,
    ) -> VirtualCluster:
        """Start all machines; returns when all daemons are ready.  Files are below ``root``.

        Without ``emulates_control`` requests to the API server and etcd are packets only where
        something is wrong with the link.
        """
        segment = Segment(world)
        start_etcd(world, segment, NODE_NETWORK)
        serving = _start_control_plane(world, segment, network, root, timings, dns=dns, rbac=rbac)
        async with asyncio.timeout(START_WITHIN_S):
            await serving.wait()
        entries = tuple(entry_of(number) for number in range(nodes))
        made = [
            VirtualNode(world, segment, network, root, entry, entries, NODE_NETWORK)
            for entry in entries
        ]
        for node in made:
            node.dns = CLUSTER_DNS if dns else ""
            node.heartbeat_s = timings.heartbeat_s
            node.has_rbac = rbac
            node.proxy_mode = proxy_mode
            node.emulates_control = emulates_control
            node.programs = ProgramFaults(node.name)
            node.start()
        cluster = cls(world, segment, network, made)
        await cluster.until_ready()
        return cluster


def _start_control_plane(
    world: World,
    segment: Segment,
    network: Network,
    root: Path,
    timings: Timings,
    *,
    dns: bool,
    rbac: bool,
) -> asyncio.Event:
    """Start API server, controllers and scheduler; the event is set when all of them serve."""
    host = join_to_segment(world, segment, NODE_NETWORK, "controlplane", API_SERVER, API_PORT)
    env = world.env("controlplane")
    key = root / "signing.pem"
    key.write_bytes(_signing_key(env.rng))
    serving, ready = asyncio.Event(), asyncio.Event()
    plane_network = network.control_plane()
    config = ApiServerConfig(
        listen_host=API_SERVER,
        listen_port=API_PORT,
        etcd_endpoints=(f"http://{ETCD}:{ETCD_PORT}",),
        tls_cert="",
        tls_key=str(key),
        client_ca="",
        service_cidr=SERVICE_CIDR,
        advertise_ip=API_SERVER,
        advertise_port=API_PORT,
        kubelet_token="",
        kubelet_ca="",
        tokens={TOKEN: UserInfo("kubernetes-admin", ("system:masters",))},
        definitions=plane_network.definitions,
        storage_roots=plane_network.storage_roots,
        admissions=plane_network.admissions,
        evict_after_s=timings.evict_after_s,
        has_threads=False,
        rbac=rbac,
        component_key=TOKEN,
        accounts={network.account: tuple(plane_network.rules)} if plane_network.rules else {},
    )
    controller = access_of("system:kube-controller-manager", rbac=rbac)
    inside = InsideAccess()

    async def serve() -> None:
        async with EtcdClient(config.etcd_endpoints, rng=env.rng) as etcd:
            api_env = dataclasses.replace(env.child("apiserver"), on_ready=lambda _: serving.set())
            site = functools.partial(web.TCPSite, host=API_SERVER, port=API_PORT)
            await serve_at(config, api_env, EtcdStore(etcd, env.clock.monotonic), site, inside)

    async def run() -> None:
        not_ready = {"controllers", "scheduler"}

        def daemon_env(name: str) -> Any:
            def told(_: str) -> None:
                not_ready.discard(name)
                if not not_ready:
                    ready.set()

            return dataclasses.replace(env.child(name), on_ready=told)

        plane = ControlPlane(env, controller, config.etcd_endpoints, NO_ACCESS, serving)
        async with asyncio.TaskGroup() as group:
            group.create_task(plane_network.run(plane, env.child), name="network")
            group.create_task(serve(), name="apiserver")
            await serving.wait()
            controllers = ControllersConfig(
                controller,
                nodes=NodeTimings(monitor_grace_s=timings.not_ready_after_s),
                cluster_dns=CLUSTER_DNS if dns else "",
                balancer_pool=BALANCER_POOL,
                connect=inside.client,
            )
            group.create_task(run_controllers(controllers, daemon_env("controllers")))
            access = access_of("system:kube-scheduler", rbac=rbac)
            scheduler = SchedulerConfig(access, connect=inside.client)
            group.create_task(run_scheduler(scheduler, daemon_env("scheduler")))

    host.spawn(run(), name="controlplane")
    return ready


def _signing_key(rng: random.Random) -> bytes:
    """The key of service account tokens, the same for the same seed."""
    key = ec.derive_private_key(rng.getrandbits(255), ec.SECP256R1())
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
