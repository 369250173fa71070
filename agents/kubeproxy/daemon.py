"""kube-proxy as a daemon: follows Services and EndpointSlices, and updates the rules.

It has one proxier for each IP version of the cluster; they share the informers and the sync task.

A change only notes which service it concerns, and wakes the one task that computes the rules of
changed services, applies them and reports the node ports to open.  All changes that arrive during a
run are handled by the next, after a pause that grows while changes continue (``core/pause.py``).

The cost of a change is that of its own rules, whatever the numbers of services and endpoints, see
``core/writer.py``.  Rules are written only when a packet or a reader needs them: of 1,000 endpoints
only the order is stored until a connection to their service begins, and a small change waits for
the next connection (``emulator/net/stack/netfilter/lazy.py``, ``Netfilter.postpone``).  With 10,000
endpoints behind a service, one more takes a few ms in each node.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from podwire.agents.kubeproxy.core.health import is_eligible
from podwire.agents.kubeproxy.core.model import (
    NO_BACKENDS,
    Wanted,
    join_slices,
    read_protocols,
    read_service,
    read_service_cidrs,
    read_slice,
    slice_version,
)
from podwire.agents.kubeproxy.core.pause import Pause
from podwire.agents.kubeproxy.core.writer import CHANGES_PER_TEXT
from podwire.agents.kubeproxy.health import HealthServers
from podwire.agents.kubeproxy.iptables import IptablesProxier
from podwire.emulator.base.delays import ENDPOINTS_UPDATE
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.notices import API_SERVER
from podwire.emulator.base.ticks import next_tick
from podwire.emulator.base.values import value_class
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.kube.client.informer import Informer
from podwire.emulator.kube.client.meta import join_key, key_of, labels_of, resource_version
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, NODES, SERVICECIDRS, SERVICES
from podwire.emulator.kube.client.rest import RestClient

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.kubeproxy.core.model import Backends, ServicePort
    from podwire.agents.kubeproxy.core.pause import Rest
    from podwire.agents.kubeproxy.core.ruleset import NodeConfig, NodePort
    from podwire.agents.kubeproxy.proxier import NodeNamespace, Proxier
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.aio.stack_servers import ServerNetwork

# The protocols whose ports are opened on the host.  SCTP ports get rules, but carry no packets.
CARRIED_PROTOCOLS: Final = ("tcp", "udp")
# Concurrent requests, for the first two lists.  Each needs a separate TLS connection.
MAX_REQUESTS: Final = 2
# The first health check waits this long for the Node, in case the API server is unreachable.
NODE_WAIT_S: Final = 2.0
SERVICE_INDEX: Final = "service"
ZONE: Final = "topology.kubernetes.io/zone"


class NodeKernel(Protocol):
    """A node's kernel, as far as kube-proxy needs it."""

    @property
    def root(self) -> NodeNamespace: ...
    @property
    def generation(self) -> int:
        """Another number after each change of rules, sets or devices."""
        ...


def make_proxier(namespace: NodeNamespace, node: NodeConfig) -> Proxier:
    """Return the proxier for the node's mode."""
    if node.mode == "nftables":
        # Imported here, because few clusters use this mode.
        from podwire.agents.kubeproxy.nftables import NftablesProxier

        return NftablesProxier(namespace, node)
    return IptablesProxier(namespace, node)


def _ignore(_: object) -> None:
    """The default of callbacks."""


class ExternalPort(NamedTuple):
    """A port at which a Service has this node's own address as an external one.

    With ``ip`` it is a load balancer's address, which leads to the node port.  That port drops
    all traffic unless ``is_served``: externalTrafficPolicy Local needs an endpoint on this node.
    """

    protocol: str
    port: int
    service: str
    ip: str = ""
    node_port: int = 0
    is_served: bool = True
    version: int = 4


def _is_served(port: ServicePort, backends: Backends) -> bool:
    local = (each.is_local and each.serving for each in backends.others.values())
    return not port.external_local or any(backends.plain.values()) or any(local)


@value_class
class KubeProxyConfig:
    """The settings of one kube-proxy.

    ``node`` is for the primary IP version, ``secondary`` for the other one of a dual-stack cluster.
    ``on_node_ports`` is called with the sorted node ports when the first rules were applied, and
    whenever the ports change, ``on_external_ports`` whenever they change.  ``min_sync_s`` is the
    shortest pause after a sync.  Every ``resync_s``, rules that others removed are restored, and
    failed changes retried.
    """

    kubeconfig: KubeConfig
    node: NodeConfig
    on_node_ports: Callable[[tuple[NodePort, ...]], None] = _ignore
    on_external_ports: Callable[[tuple[ExternalPort, ...]], None] = _ignore
    # Called after each sync with the newest resource version of the Services and EndpointSlices
    # whose rules are applied.
    on_applied: Callable[[int], None] = _ignore
    # The same for Services alone: endpoints may come before the Service that they belong to.
    on_services_applied: Callable[[int], None] = _ignore
    # Called after each sync with each proxier.
    on_programmed: Callable[[Proxier], None] = _ignore
    min_sync_s: float = 0.02
    resync_s: float = 30.0
    # Reaches the API server, in place of the host's network.
    servers: ServerNetwork | None = None
    # The node's own, in which health checks are answered.
    network: StackNetwork | None = None
    secondary: NodeConfig | None = None


async def run_kubeproxy(config: KubeProxyConfig, env: RoleEnv, kernel: NodeKernel) -> None:
    """Run until cancelled."""
    async with RestClient(
        config.kubeconfig,
        rng=env.rng,
        user_agent="kube-proxy",
        max_inflight=MAX_REQUESTS,
        notices=env.server(API_SERVER),
        network=config.servers,
    ) as client:
        await _KubeProxy(config, env, kernel, client).run()


class _KubeProxy:
    def __init__(
        self, config: KubeProxyConfig, env: RoleEnv, kernel: NodeKernel, client: RestClient
    ) -> None:
        self._config = config
        self._env = env
        self._services = Informer(client, SERVICES, log=env.log, transform=self._slim_service)
        self._slices = Informer(client, ENDPOINTSLICES, log=env.log, transform=self._slim_slice)
        self._slices.add_index(SERVICE_INDEX, lambda piece: piece["services"])
        # Services that have changed, as ``namespace/name``.
        self._changed: dict[str, None] = {}
        self._dirty = asyncio.Event()
        # Set if a service has changed, not only endpoints.
        self._is_urgent = asyncio.Event()
        self._kernel = kernel
        # The kernel's generation when the last sync began, if that was complete and went well.
        self._checked: int | None = None
        nodes = (config.node, config.secondary)
        self._nodes = {node.version: node for node in nodes if node is not None}
        self._proxiers = [make_proxier(kernel.root, node) for node in self._nodes.values()]
        self._node_ports: tuple[NodePort, ...] | None = None
        self._external_ports: tuple[ExternalPort, ...] = ()
        # Those of each service, if it has any.
        self._external_of: dict[str, list[ExternalPort]] = {}
        self._newest = self._newest_service = 0
        self._client = client
        # Set with the first endpoint that is meant for some zones, or the first health check.
        self._needs_node = asyncio.Event()
        self._node_wait_ended = asyncio.Event()
        self._is_eligible = True
        self._health: HealthServers | None = None
        if config.network is not None:
            check = self._check_node if config.node.behavior.drains_nodes else None
            self._health = HealthServers(
                config.network, env.clock, env.log, config.node.mode, (*self._nodes,), check
            )

    def _slim_service(self, service: Object) -> Object:
        behavior = self._config.node.behavior
        ports = [
            port for version in self._nodes for port in read_service(service, behavior, version)
        ]
        return {"metadata": _identity(service), "ports": ports}

    def _slim_slice(self, piece: Object) -> Object:
        former = self._slices.lister.get_by_key(key_of(piece))
        version = slice_version(piece)
        known = former["backends"] if former is not None and former["version"] == version else None
        name = self._config.node.node_name
        backends = read_slice(piece, name, known, version) if version in self._nodes else {}
        if not self._needs_node.is_set():
            others = (endpoint for each in backends.values() for endpoint in each.others.values())
            if any(endpoint.zone_hints for endpoint in others):
                self._needs_node.set()
        services = dict.fromkeys(join_key(key.namespace, key.service) for key in backends)
        return {
            "metadata": _identity(piece),
            "version": version,
            "backends": backends,
            "protocols": read_protocols(piece),
            "services": tuple(services),
        }

    async def run(self) -> None:
        self._services.add_handler(self._service_changed)
        self._slices.add_handler(self._slice_changed)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._services.run(), name="kubeproxy.services")
            group.create_task(self._slices.run(), name="kubeproxy.endpointslices")
            group.create_task(self._sync_loop(), name="kubeproxy.sync")
            group.create_task(self._follow_node(), name="kubeproxy.node")
            if self._config.node.mode == "nftables":
                group.create_task(self._follow_service_cidrs(), name="kubeproxy.servicecidrs")
            if self._health is not None:
                group.create_task(self._health.run(), name="kubeproxy.health")

    async def _follow_node(self) -> None:
        """Watch this Node once its zone or taints matter, which they do in few clusters."""
        await self._needs_node.wait()
        itself = f"metadata.name={self._config.node.node_name}"
        nodes = Informer(self._client, NODES, field_selector=itself, log=self._env.log)
        nodes.add_handler(self._node_changed)
        async with asyncio.TaskGroup() as group:
            group.create_task(nodes.run(), name="kubeproxy.nodes")
            if await wait_for_event(nodes.synced, NODE_WAIT_S):
                self._is_eligible = any(map(is_eligible, nodes.lister.list()))
            self._node_wait_ended.set()

    async def _check_node(self) -> bool:
        """Report whether load balancers should use this node."""
        self._needs_node.set()
        await self._node_wait_ended.wait()
        return self._is_eligible

    async def _follow_service_cidrs(self) -> None:
        """Watch the ranges of ClusterIPs: the nftables mode drops packets to unallocated ones."""
        cidrs = Informer(self._client, SERVICECIDRS, log=self._env.log)

        def changed(event: str, old: Object | None, new: Object | None) -> None:
            for proxier in self._proxiers:
                ranges = read_service_cidrs(cidrs.lister.list(), proxier.version)
                if proxier.set_service_cidrs(ranges):
                    self._dirty.set()
                    self._is_urgent.set()

        cidrs.add_handler(changed)
        await cidrs.run()

    def _node_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        self._is_eligible = is_eligible(new)
        for proxier in self._proxiers:
            if new is not None and proxier.move_to_zone(labels_of(new).get(ZONE, "")):
                self._dirty.set()
                self._is_urgent.set()

    def _service_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        self._newest_service = max(self._newest_service, resource_version(new or old))
        self._newest = max(self._newest, self._newest_service)
        self._changed[key_of(new or old or {})] = None
        self._dirty.set()
        self._is_urgent.set()

    def _slice_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        self._newest = max(self._newest, resource_version(new or old))
        for piece in (old, new):
            if piece is not None:
                self._changed |= dict.fromkeys(piece["services"])
        self._dirty.set()

    async def _sync_loop(self) -> None:
        await self._services.synced.wait()
        await self._slices.synced.wait()
        first = complete = True
        pause = Pause(self._config.min_sync_s)
        at_once = False
        while True:
            self._dirty.clear()
            self._is_urgent.clear()
            began = self._env.clock.monotonic()
            newest, newest_service = self._newest, self._newest_service
            self._checked, generation = None, self._kernel.generation
            try:
                await self._sync(complete=complete)
                self._checked = generation if complete else None
                for proxier in self._proxiers:
                    self._config.on_programmed(proxier)
                self._config.on_applied(newest)
                self._config.on_services_applied(newest_service)
            except PodwireError as error:
                self._write_failed(error)
            if first:
                first = False
                node = self._config.node
                self._env.ready(f"kube-proxy is programming {node.mode} rules")
            took_s = self._env.clock.monotonic() - began
            rest = pause.after(took_s, at_once=at_once)
            complete, at_once = await self._next_change(rest)
            if not complete and (delay_s := self._env.draw_delay_s(ENDPOINTS_UPDATE)):
                await wait_for_event(self._is_urgent, delay_s)

    def _write_failed(self, error: PodwireError) -> None:
        self._env.log.error("Failed to write the rules: %s", error)

    async def _next_change(self, rest: Rest) -> tuple[bool, bool]:
        """Wait for a change and the end of the pause, or until a periodic resync is needed.

        Returns whether it is a resync, and whether the change arrived during the pause.
        """
        clock = self._env.clock
        began = clock.monotonic()
        while not self._dirty.is_set():
            now = asyncio.get_running_loop().time()
            try:
                async with asyncio.timeout_at(next_tick(now, self._config.resync_s)):
                    await self._dirty.wait()
            except TimeoutError:
                if self._checked != self._kernel.generation:
                    return True, False
        passed_s = clock.monotonic() - began
        if passed_s >= sum(rest):
            return False, False
        if passed_s < rest.least_s:
            await asyncio.sleep(rest.least_s - passed_s)
            passed_s = rest.least_s
        more_s = sum(rest) - passed_s
        if more_s > 0 and not self._is_urgent.is_set():
            await wait_for_event(self._is_urgent, more_s)
        return False, True

    async def _sync(self, *, complete: bool) -> None:
        changed, self._changed = self._changed, {}
        for number, key in enumerate(changed, 1):
            self._take(key)
            if number % CHANGES_PER_TEXT == 0:
                await asyncio.sleep(0)
        errors: list[PodwireError] = []
        for proxier in self._proxiers:
            try:
                if complete or not proxier.postpone(self._write_failed):
                    for _ in proxier.steps(complete=complete):
                        # Packets are forwarded in between.
                        await asyncio.sleep(0)
            except PodwireError as error:
                # The other IP version still gets its rules.
                errors.append(error)
        if errors:
            raise errors[0]
        node_ports = tuple(
            sorted(
                port._replace(version=proxier.version)
                for proxier in self._proxiers
                for port in proxier.node_ports
                if port.protocol in CARRIED_PROTOCOLS
            )
        )
        if node_ports != self._node_ports:
            self._node_ports = node_ports
            self._config.on_node_ports(node_ports)
        external = tuple(sorted(port for ports in self._external_of.values() for port in ports))
        if external != self._external_ports:
            self._external_ports = external
            self._config.on_external_ports(external)

    def _take(self, key: str) -> None:
        """Pass the current state of a service and its endpoints to the proxiers."""
        service = self._services.lister.get_by_key(key)
        service_slices = self._slices.lister.by_index(SERVICE_INDEX, key)
        service_slices.sort(key=lambda piece: str(piece["metadata"].get("name")))
        ports = service["ports"] if service is not None else []
        self._external_of.pop(key, None)
        for proxier in self._proxiers:
            self._put(
                proxier,
                key,
                [port for port in ports if port.version == proxier.version],
                [piece for piece in service_slices if piece["version"] == proxier.version],
            )

    def _put(
        self, proxier: Proxier, key: str, ports: list[ServicePort], service_slices: list[Object]
    ) -> None:
        """Pass a service's ports and slices of one IP version to its proxier."""
        # The port of a slice belongs to a Service port if both name and protocol are equal.
        protocols = {port.key: port.protocol for port in ports}
        endpoints = join_slices(
            {
                port: backends
                for port, backends in piece["backends"].items()
                if protocols.get(port) == piece["protocols"][port.port]
            }
            for piece in service_slices
        )
        carried = [port for port in ports if port.protocol in CARRIED_PROTOCOLS]
        own_ip = self._nodes[proxier.version].node_ip
        external = [
            ExternalPort(port.protocol, port.port, key, version=proxier.version)
            for port in carried
            if own_ip in port.external_ips
        ]
        external += [
            ExternalPort(
                port.protocol,
                port.port,
                key,
                ip,
                port.node_port,
                _is_served(port, endpoints.get(port.key, NO_BACKENDS)),
                proxier.version,
            )
            for port in carried
            for ip in port.load_balancer_ips
        ]
        if external:
            self._external_of.setdefault(key, []).extend(external)
        if self._health is not None:
            self._health.put(key, ports, endpoints, proxier.version)
        proxier.put_service(
            key, [Wanted(port, endpoints.get(port.key, NO_BACKENDS)) for port in ports]
        )


def _identity(obj: Object) -> Object:
    """The metadata that informers need."""
    kept = ("namespace", "name", "uid", "resourceVersion")
    return {field: obj["metadata"][field] for field in kept if field in obj["metadata"]}
