"""flanneld, the agent of one node.

It waits for the network configuration, acquires a lease, programs the kernel and writes subnet.env.
Then it renews the lease, watches the other nodes' leases and repairs rules until it is cancelled.
Like SIGTERM, that leaves the lease and subnet.env as they are, so that a restarted node gets the
same subnet again (flannel, main.go).

In a cluster of N nodes, a new or changed lease takes each node a fixed number of changes of its
kernel; the list of all leases is read at the start and after a gap in the watch.
"""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import logging
from typing import TYPE_CHECKING, Final, Protocol

from podwire.agents.flannel.core.backend import backend_mtu
from podwire.agents.flannel.core.config import (
    BackendConfig,
    ConfigError,
    NetworkConfig,
    parse_network_config,
)
from podwire.agents.flannel.core.lease import Lease, LeaseAttrs, LeaseKey
from podwire.agents.flannel.core.leaser import RACE_RETRIES, Create, SubnetLeaser
from podwire.agents.flannel.core.rules import RuleSet, forward_rules, masquerade_rules
from podwire.agents.flannel.core.subnetenv import SubnetEnv, docker_options
from podwire.agents.flannel.node.family import FamilyBackend, Knowledge
from podwire.agents.flannel.node.netlink import FlannelKernel, NodeNamespace
from podwire.agents.flannel.node.registry import LeaseRegistry
from podwire.agents.flannel.node.subnet_file import previous_subnet, write_subnet_file
from podwire.agents.flannel.settings import LEASE_S
from podwire.emulator.base.backoff import Backoff, BackoffPolicy
from podwire.emulator.base.eras import MODERN
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.go.durations import format_duration
from podwire.emulator.base.notices import ETCD, level_of
from podwire.emulator.base.silence import format_left
from podwire.emulator.base.single_error import single_error
from podwire.emulator.base.ticks import until_tick
from podwire.emulator.base.values import value_class
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip
from podwire.etcd.client import (
    CompactedError,
    EtcdClient,
    EtcdError,
    HistoryReplacedError,
    list_and_watch,
)
from podwire.etcd.core.access import NO_ACCESS, EtcdAccess

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence
    from contextlib import AbstractAsyncContextManager

    from podwire.emulator.base.eras import FlannelBehavior
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.aio.stack_servers import ServerNetwork
    from podwire.etcd.client import Event


PREFIX: Final = "/coreos.com/network"
# Between attempts to read the network configuration, as in flannel.
CONFIG_RETRY_S: Final = 1.0
# Shorter at first: in a starting cluster the configuration is written very soon.
CONFIG_RETRY: Final = BackoffPolicy(0.05, CONFIG_RETRY_S)
# Between attempts to renew a lease, as in flannel.
RENEW_RETRY_S: Final = 60.0
# A short lease is retried sooner, so that this many attempts fit before it expires.
MIN_RENEW_ATTEMPTS: Final = 4
# Two nodes with one public address share a lease, and would take it from each other without pause.
TAKEOVER_INTERVAL_S: Final = 10.0
# The renewals of a shorter lease would fill the terminal.  Only one that follows a failure is
# logged.
SHORT_LEASE_S: Final = 600
# flannel's --subnet-lease-renew-margin may be 1 to 1439 minutes.
MARGIN_RANGE_S: Final = (60, 1439 * 60)
# After an error of the watch, as in flannel.
WATCH_RETRY: Final = BackoffPolicy(0.1, 5.0)


class NodeKernel(Protocol):
    """The part of a node's kernel that flannel uses."""

    @property
    def root(self) -> NodeNamespace: ...
    @property
    def on_next_change(self) -> list[Callable[[], None]]:
        """Each is called once, at the next change of routes, neighbours, devices or rules."""
        ...


class LeaseRevokedError(PodwireError):
    """The lease was deleted, has expired or belongs to another node: get a new one."""


@value_class
class FlannelConfig:
    """The settings of one flanneld.

    ``behavior`` selects between flannel 0.7 and the current release.
    """

    etcd_endpoints: tuple[str, ...]
    node_ip: str
    subnet_file: str
    # The file that ``mk-docker-opts.sh -i`` would write; "": none.
    docker_opts_file: str = ""
    iface: str = "eth0"
    # The address to which other nodes send; 0 for ``node_ip``.
    public_ip: int = 0
    # Other addresses under which the node may hold the lease of its previous subnet.
    former_ips: frozenset[int] = frozenset()
    prefix: str = PREFIX
    ttl_s: int = LEASE_S
    renew_margin_s: int = 3600
    ip_masq: bool = True
    rules_resync_s: float = 5.0
    behavior: FlannelBehavior = MODERN.flannel
    # (0, 0): the kernel's default.  A node sets the range of its real sockets.
    vxlan_source_ports: tuple[int, int] = (0, 0)
    etcd_access: EtcdAccess = NO_ACCESS
    # Reaches etcd, in place of the host's network.
    servers: ServerNetwork | None = None
    # Is entered for reading all leases, which may have to wait.
    reading_nodes: Callable[[], AbstractAsyncContextManager[object]] = contextlib.nullcontext
    # Gets the value of the node's lease, and its subnets, when the subnet file is written.
    on_lease: Callable[[LeaseAttrs, Sequence[Prefix]], None] = lambda attrs, subnets: None
    # Gets a function that returns what this run knows, also after it has ended.
    on_running: Callable[[Callable[[], list[Knowledge]]], None] = lambda knowledge: None
    # Replaces the backend of the network configuration in etcd.
    backend: BackendConfig | None = None
    # Each replaces that configuration's network of its IP family.
    networks: tuple[Prefix, ...] = ()
    # With --kube-subnet-mgr, the Node's podCIDRs, which the lease must have.
    pod_cidrs: tuple[Prefix, ...] = ()
    # The IP versions that the network configuration must enable, and the NIC's IPv6 address.
    families: tuple[int, ...] = (4,)
    node_ip6: int = 0

    def __post_init__(self) -> None:
        """Check the margin as flannel does."""
        if not MARGIN_RANGE_S[0] <= self.renew_margin_s <= MARGIN_RANGE_S[1]:
            raise UsageError("Invalid subnet-lease-renew-margin option, out of acceptable range")


async def run_flannel(config: FlannelConfig, env: RoleEnv, kernel: NodeKernel) -> None:
    """Run until cancelled.

    Raises LeaseRevokedError if the lease is revoked (not in 0.7), ConfigError and UsageError
    for invalid settings, ExhaustedError if no subnet is free.
    """
    async with EtcdClient(
        config.etcd_endpoints,
        access=config.etcd_access,
        rng=env.rng,
        notices=env.server(ETCD),
        network=config.servers,
    ) as client:
        agent = _Flanneld(config, env, kernel, client)
        while True:
            try:
                async with client.history.unbroken():
                    await agent.run()
            except HistoryReplacedError:
                env.log.info("Acquiring the lease again")
            except LeaseRevokedError as error:
                if config.behavior.exits_when_revoked:
                    env.log.error("Lease has been revoked. Shutting down daemon.")
                    raise
                env.log.error("Lease has been revoked (%s)", error)


class _Flanneld:
    def __init__(
        self, config: FlannelConfig, env: RoleEnv, kernel: NodeKernel, client: EtcdClient
    ) -> None:
        self._config = config
        self._env = env
        self._log = env.log
        self._client = client
        ports, has_ipv6 = config.vxlan_source_ports, 6 in config.families
        self._kernels = {
            version: FlannelKernel(kernel.root, ports, version, skips_dad=has_ipv6)
            for version in config.families
        }
        self._registry = LeaseRegistry(
            client,
            config.prefix,
            behavior=config.behavior,
            ttl_s=config.ttl_s,
            clock=env.clock,
            log=env.log,
        )
        self._network: NetworkConfig
        self._lease: Lease
        self._attrs: LeaseAttrs
        # The node's lease as another client has rewritten it, until the next renewal.
        self._rewritten: Lease | None = None
        # Whether the own key has another client's etcd lease.
        self._is_taken = False
        self._families: list[FamilyBackend] = []
        self._lease_changed = asyncio.Event()
        self._node = kernel
        self._public_ip = config.public_ip or parse_ip(config.node_ip)

    async def run(self) -> None:
        """Run until the lease is revoked."""
        self._network = await self._wait_for_config()
        await self._env.gate.until_open()
        self._families = [self._family(each) for each in self._network.families]
        self._attrs = self._create_devices()
        self._lease, self._rewritten = await self._acquire(), None
        for family in self._families:
            subnet = self._lease.key.of_family(family.version)
            assert subnet is not None
            if not self._config.ip_masq:
                rules = masquerade_rules(family.network.network, subnet, self._config.behavior)
                self._kernels[family.version].remove_rules(rules)
            family.start(subnet, self._rule_sets(family.network.network, subnet))
        self._write_files()
        self._config.on_running(self._knowledge)
        self._log.info("Running backend.")
        subnets = " and ".join(str(family.subnet) for family in self._families)
        self._env.ready(f"flannel leased {subnets}")
        with single_error():
            async with asyncio.TaskGroup() as group:
                group.create_task(self._follow_leases(), name="flanneld.watch")
                group.create_task(self._renew_loop(), name="flanneld.renew")
                group.create_task(self._resync_loop(), name="flanneld.repair")

    def _knowledge(self) -> list[Knowledge]:
        return [family.knowledge(self._lease, self._rewritten) for family in self._families]

    # Start

    async def _wait_for_config(self) -> NetworkConfig:
        backoff = Backoff(CONFIG_RETRY)
        last_logged = ""
        while True:
            try:
                data = await self._registry.network_config()
                network = parse_network_config(data, self._config.behavior)
                self._check_families(network)
                network = network.with_networks(self._config.networks)
                return network.with_backend(self._config.backend or network.backend)
            except (UsageError, EtcdError, OSError) as error:
                # Logged once, not on every retry: it may be written later.
                if str(error) != last_logged:
                    last_logged = str(error)
                    self._log.log(
                        level_of(error, logging.ERROR),
                        "Couldn't fetch network config: %s (etcd %s, prefix %s)",
                        last_logged,
                        ",".join(self._config.etcd_endpoints),
                        self._config.prefix,
                    )
            await asyncio.sleep(backoff.next_delay_s())

    def _check_families(self, network: NetworkConfig) -> None:
        """Raise ConfigError unless the network has exactly the cluster's IP families."""
        enabled = {each.network.version for each in network.families}
        for version in sorted(enabled ^ {*self._config.families}):
            state, has = ("true", "has no") if version in enabled else ("false", "has")
            raise ConfigError(
                f"EnableIPv{version} is {state}, but the cluster {has} IPv{version}; change that "
                "field, or the cluster's ipFamily"
            )

    def _family(self, network: NetworkConfig) -> FamilyBackend:
        config, version = self._config, network.network.version
        kernel = self._kernels[version]
        ip = parse_ip(config.node_ip) if version == 4 else config.node_ip6
        iface = kernel.external_interface(config.iface, ip)
        public_ip = self._public_ip if version == 4 else ip
        self._log.info("Using %s as external address", format_ip(public_ip))
        return FamilyBackend(kernel, network, iface, self._env)

    def _create_devices(self) -> LeaseAttrs:
        """Create the backend's devices, and return the value of the node's lease."""
        config = self._config
        data = {each.version: each.create_device(config.behavior) for each in self._families}
        kind, public_ip6 = self._network.backend.type, config.node_ip6 if 6 in data else 0
        return LeaseAttrs(self._public_ip, kind, data.get(4, ""), public_ip6, data.get(6, ""))

    async def _acquire(self) -> Lease:
        path = self._config.subnet_file
        leaser = SubnetLeaser(
            self._network,
            self._attrs.public_ip,
            previous=previous_subnet(path, 4, self._log),
            previous6=previous_subnet(path, 6, self._log) if self._network.ipv6 else None,
            rng=self._env.rng,
            former_ips=self._config.former_ips,
            assigned=self._config.pod_cidrs,
        )
        for cidr in self._config.pod_cidrs:
            self._log.info(
                "Creating the node lease for IPv%d. This is the n.Spec.PodCIDRs: [%s]",
                cidr.version,
                " ".join(map(str, self._config.pod_cidrs)),
            )
        for _ in range(RACE_RETRIES):
            leases, revision = await self._retry(self._registry.leases)
            decision = leaser.propose(leases)
            for note in decision.notes:
                self._log.info("%s", note)
            try:
                for lease in decision.delete:
                    await self._registry.delete(lease)
                if isinstance(decision.action, Create):
                    key = LeaseKey(decision.action.subnet, decision.action.ipv6)
                    made = await self._registry.create(key, self._attrs, revision)
                else:
                    made = await self._registry.extend(decision.action.lease, self._attrs)
            except (EtcdError, OSError) as error:
                # The lease may have been written nevertheless; the next list shows it.
                self._log.log(
                    level_of(error, logging.ERROR),
                    "Error registering network: failed to acquire lease: %s",
                    error,
                )
                await asyncio.sleep(CONFIG_RETRY_S)
                continue
            if made is not None:
                self._log.info(
                    "Allocated lease (ip: %s ipv6: %s) to current node (%s)",
                    made.subnet,
                    made.ipv6 or "::/0",
                    format_ip(self._attrs.public_ip),
                )
                return made
            self._log.info("another node leased the subnet first, retrying")
            leaser.lost_race()
        raise PodwireError(
            "Error registering network: failed to acquire lease:"
            " Max retries reached trying to acquire a subnet"
        )

    async def _retry[T](self, request: Callable[[], Awaitable[T]]) -> T:
        while True:
            try:
                return await request()
            except (EtcdError, OSError) as error:
                self._log.log(level_of(error, logging.ERROR), "etcd is not responding: %s", error)
            await asyncio.sleep(CONFIG_RETRY_S)

    def _write_files(self) -> None:
        env = SubnetEnv(
            tuple(family.network.network for family in self._families),
            tuple(family.subnet for family in self._families),
            backend_mtu(self._network.backend, self._families[0].iface),
            self._config.ip_masq,
        )
        write_subnet_file(self._config.subnet_file, env.text())
        self._config.on_lease(self._attrs, [family.subnet for family in self._families])
        if self._config.docker_opts_file:
            write_subnet_file(self._config.docker_opts_file, docker_options(env, combined=False))

    # Kernel

    def _rule_sets(self, network: Prefix, subnet: Prefix) -> list[RuleSet]:
        wanted = []
        if self._config.ip_masq:
            wanted.append(masquerade_rules(network, subnet, self._config.behavior))
        return [*wanted, forward_rules(network)]

    async def _resync_loop(self) -> None:
        """Repair rules and routes; does nothing if they are unchanged."""
        while True:
            await until_tick(self._config.rules_resync_s)
            await self._env.gate.before_sync()
            for family in self._families:
                family.repair()
            changed = asyncio.Event()
            self._node.on_next_change.append(changed.set)
            await changed.wait()

    # Leases

    async def _follow_leases(self) -> None:
        await list_and_watch(
            self._list_leases,
            self._watch_leases,
            retry=WATCH_RETRY,
            on_error=self._log_watch_error,
            on_compacted=self._log_compaction,
        )

    async def _list_leases(self) -> int:
        async with self._config.reading_nodes():
            leases, revision = await self._registry.leases()
            await self._env.gate.until_open()
            self._apply_snapshot(leases)
        self._registry.forget_list()
        return revision

    async def _watch_leases(self, start_revision: int) -> None:
        async with self._client.watch(
            self._registry.subnets_prefix, prefix=True, start_revision=start_revision
        ) as batches:
            async for batch in batches:
                await self._env.gate.before_sync()
                self._apply_events(batch.events)

    def _log_watch_error(self, error: Exception) -> None:
        self._log.log(level_of(error, logging.ERROR), "Watch subnets: %s", error)

    def _log_compaction(self, error: CompactedError) -> None:
        self._log.warning("Watch of subnet leases failed because etcd index outside history window")

    def _apply_snapshot(self, leases: list[Lease]) -> None:
        own = next((lease for lease in leases if lease.subnet == self._lease.subnet), None)
        self._update_own_lease(own)
        for family in self._families:
            family.reset(leases)

    def _apply_events(self, events: tuple[Event, ...] | list[Event]) -> None:
        changed: list[tuple[LeaseKey, Lease | None]] = []
        for event in events:
            key = self._registry.read_key(event.kv.key)
            if key is None:
                continue
            lease = self._registry.read(event.kv) if event.kind == "PUT" else None
            if key.subnet != self._lease.subnet:
                changed.append((key, lease))
            elif event.kv.mod_revision >= self._lease.mod_revision:
                self._update_own_lease(lease)
        for family in self._families:
            family.update(changed)

    def _update_own_lease(self, lease: Lease | None) -> None:
        """Update the own lease from its key in etcd; LeaseRevokedError if it is not ours any more.

        Versions older than the last renewal are ignored.
        """
        own, text = self._lease, f"the lease of {self._lease.subnet}"
        if lease is None:
            raise LeaseRevokedError(f"{text} was deleted or has expired")
        if lease.attrs.public_ip != own.attrs.public_ip:
            other = format_ip(lease.attrs.public_ip)
            raise LeaseRevokedError(f"{text} is now held by {other}")
        if lease.mod_revision <= own.mod_revision:
            return
        self._rewritten = lease if lease.attrs != own.attrs else None
        if self._rewritten:
            self._log.error(
                "%s was rewritten by another client (%s, now %s): do two nodes have the address "
                "%s?",
                text, own.attrs.backend_data, lease.attrs.backend_data,
                format_ip(own.attrs.public_ip),
            )  # fmt: skip
        expires_at = own.expires_at if lease.etcd_lease == own.etcd_lease else None
        if lease.etcd_lease and expires_at is None:
            # It has an etcd lease of another client, with an unknown TTL: renew it immediately.
            expires_at, self._is_taken = self._env.clock.monotonic(), True
        self._lease = own._replace(
            mod_revision=lease.mod_revision, etcd_lease=lease.etcd_lease, expires_at=expires_at
        )
        self._lease_changed.set()

    async def _renew_loop(self) -> None:
        margin_s = min(self._config.renew_margin_s, self._config.ttl_s / 2)
        retry_s = min(RENEW_RETRY_S, margin_s / MIN_RENEW_ATTEMPTS)
        pause = "1 min" if retry_s == RENEW_RETRY_S else f"{retry_s:g} s"
        is_short, has_failed = self._config.ttl_s < SHORT_LEASE_S, False
        next_takeover = 0.0
        while True:
            self._lease_changed.clear()
            lease = self._lease
            if lease.expires_at is None:
                self._log.info("%s is a reservation: nothing to renew", lease.subnet)
                await self._lease_changed.wait()
                continue
            left_s = lease.expires_at - margin_s - self._env.clock.monotonic()
            if self._is_taken:
                left_s = max(left_s, next_takeover - self._env.clock.monotonic())
            if left_s > 0 and not is_short:
                self._log.info("Waiting for %s to renew lease", format_duration(left_s, 1))
            if await wait_for_event(self._lease_changed, max(left_s, 0)):
                continue
            if self._is_taken:
                next_takeover = self._env.clock.monotonic() + TAKEOVER_INTERVAL_S
            try:
                await self._renew(is_routine=is_short and not has_failed)
                has_failed = False
            except (EtcdError, OSError) as error:
                has_failed = True
                self._log.error("Error renewing lease (trying again in %s): %s", pause, error)
                if (left_s := lease.expires_at - self._env.clock.monotonic()) > 0:
                    self._log.info(
                        "flannel lease of %s expires in %s, then other nodes delete their routes",
                        lease.subnet,
                        format_left(left_s),
                    )
                await asyncio.sleep(retry_s)

    async def _renew(self, *, is_routine: bool) -> None:
        await self._env.gate.until_open()
        made = await self._registry.extend(self._lease, self._attrs)
        if made is None:
            # The key was deleted or written by another client.
            self._update_own_lease(await self._registry.lease(self._lease.key))
            return
        self._lease, self._rewritten, self._is_taken = made, None, False
        assert made.expires_at is not None
        left_s = made.expires_at - self._env.clock.monotonic()
        if is_routine:
            return
        expires = datetime.datetime.fromtimestamp(self._env.clock.time() + left_s, datetime.UTC)
        self._log.info("Lease renewed, new expiration: %s", f"{expires:%Y-%m-%d %H:%M:%S %z UTC}")
