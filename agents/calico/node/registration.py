"""Decides when calico-node's startup runs: at boot, and whenever its container starts.

A node that reboots, starts separately or is added also repeats it once its Kubernetes Node exists.
The user may have deleted that object while the node was stopped, or the node may not reach the API
server.  Until the kubelet registers, kube-controllers can delete the Calico Node and the blocks
that the startup has taken over.  Upstream cannot start that early, because calico-node is a pod.
The same applies after etcd's data was replaced.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.calico.cni.core.conf import NODENAME_FILE
from podwire.agents.calico.ipam.core.model import IpamConfig
from podwire.agents.calico.node.startup import NodeFacts, start_node
from podwire.agents.calico.resources.errors import AlreadyExistsError, DatastoreError
from podwire.agents.calico.resources.kinds import new_resource, spec_of
from podwire.agents.kubelet.core.node import node_labels
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.kept_file import KeptFile
from podwire.emulator.base.notices import level_of
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.kube.apimachinery.times import parse_rfc3339
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.resource import NODES
from podwire.emulator.net.faults import FELIX
from podwire.emulator.net.topology import Address
from podwire.etcd.client import EtcdError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterator

    from podwire.agents.calico.cni.plugin import CalicoCni
    from podwire.agents.calico.ipam.ipam import Ipam
    from podwire.agents.calico.node.tunnel import TunnelAddresses
    from podwire.agents.calico.resource_client import ResourceClient
    from podwire.agents.calico.resources.kinds import Resource
    from podwire.agents.calico.settings import CalicoNetworkSettings
    from podwire.agents.pod_network import Machine
    from podwire.emulator.kube.client.rest import RestClient

# Between requests for the Kubernetes Node.
POLL_S: Final = 0.5
# Between attempts of the startup while etcd fails.
RETRY_S: Final = 0.2
# After etcd's data was replaced, the control plane and the kubelet have recovered within a minute.
RECOVERY_POLLS: Final = 120


class NodeAddress(NamedTuple):
    """An address of Calico's Node, its device, and the log line that explains the choice."""

    address: Address
    device: str
    log_line: str = ""


def first_addresses(machine: Machine) -> dict[int, NodeAddress]:
    """Return the node's own addresses by IP version, which are all that a new kernel has."""
    config = machine.config
    found = {4: NodeAddress(Address(config.ip, config.network.length), machine.nic)}
    if config.network6 is not None:
        found[6] = NodeAddress(Address(config.ip6, config.network6.length), machine.nic)
    return found


class Registration:
    """Creates or updates one node's Calico Node, and the resources that all nodes need."""

    def __init__(
        self,
        settings: CalicoNetworkSettings,
        machine: Machine,
        resources: ResourceClient,
        ipam: Ipam,
        address: Callable[[int], Address],
    ) -> None:
        """``address`` returns the detected address of an IP version."""
        self._settings = settings
        self._machine = machine
        self._config = machine.config
        self._resources = resources
        self._ipam = ipam
        self._address = address
        self._is_due = asyncio.Event()
        self._nodename = KeptFile(machine.config.root / NODENAME_FILE, machine.env.log, 0o644)
        self._is_reboot = self._nodename.path.exists()
        config = self._config
        may_be_late = self._is_reboot or config.joins_later or config.find_nodes is not None
        # In a cluster that has run, users may have edited the variables of calico-node's container.
        self.awaits_pools = config.system_pods and may_be_late
        # What the startup creates if an IP family has no pool.
        self.pools = () if self.awaits_pools else settings.pools
        # The IP versions whose pools the user's own calico-node describes; None before it runs.
        self.own_versions: Collection[int] | None = None
        # Whether this node has finished moving to those pools.
        self._has_own_pools = False
        # Whether the datastore may lack what ``boot`` has written.
        self._is_replaced = False
        # In whole seconds, like the timestamps of objects.
        self._booted_at = int(machine.env.clock.time())

    async def boot(self, tunnels: TunnelAddresses) -> None:
        """Register, apply the cluster file, and assign the tunnels' addresses before any pod's."""

        async def attempt() -> None:
            await self._register(is_added=self._config.joins_later and not self._is_reboot)
            await self._limit_blocks()
            await tunnels.reconcile()
            await self._ensure_bgp_configuration()

        await self._retry(attempt)

    async def _limit_blocks(self) -> None:
        if limit := self._settings.max_blocks:
            await self._ipam.set_config(IpamConfig(True, max_blocks_per_host=limit))

    def is_moving(self) -> bool:
        """Whether the node's pods may still have addresses of a supplied pool that gives way."""
        return bool(self.own_versions) and not self._has_own_pools

    def repeat(self) -> None:
        """Make ``run`` register the node again."""
        self._is_due.set()

    async def repeat_after_kubelet(self, client: RestClient) -> None:
        """Register again when Kubernetes has the node's object, if it may have been missing."""
        if self._config.find_nodes is not None or self._config.joins_later:
            await self._until_created(client)
            self.repeat()
        elif self._is_reboot and await self._until_created(client) >= self._booted_at:
            self.repeat()

    async def repeat_after_replacements(
        self, client: RestClient, is_unregistered: Callable[[], bool]
    ) -> None:
        """Register again whenever etcd's data has been replaced, until cancelled."""
        replaced, history = asyncio.Event(), self._machine.etcd.history
        history.on_replaced.append(replaced.set)
        try:
            while True:
                await replaced.wait()
                replaced.clear()
                self._is_replaced = True
                self.repeat()
                for _ in range(RECOVERY_POLLS):
                    if await wait_for_event(replaced, POLL_S):
                        break
                    if is_unregistered():
                        await self._until_created(client)
                        self.repeat()
        finally:
            history.on_replaced.remove(replaced.set)

    async def _until_created(self, client: RestClient) -> float:
        """Wait for the Kubernetes Node, and return the time of its creation."""
        while True:
            try:
                node = await client.get(NODES, "", self._config.kubernetes_name)
            except ApiError, ApiUnreachableError:
                await asyncio.sleep(POLL_S)
            else:
                return parse_rfc3339(node["metadata"].get("creationTimestamp")) or 0.0

    async def run(self, cni: CalicoCni) -> None:
        """Register after each ``repeat``, until cancelled; ``TunnelAddresses`` follows the Node."""
        machine = self._machine

        async def attempt() -> None:
            if self.own_versions and self.is_moving():
                await self._move_to_own_pools(self.own_versions)
            await self._register()
            if self._is_replaced:
                await self._limit_blocks()
                await self._ensure_bgp_configuration()
                self._is_replaced = False
            # Deleting a Node deletes its endpoints, and frees their addresses for other pods.
            if lost := await self._without_endpoint(cni.connected()):
                machine.renew_pods(lost)

        while True:
            await self._is_due.wait()
            self._is_due.clear()
            try:
                await self._retry(attempt)
            except UsageError as error:  # another node has the address
                machine.unit_env(FELIX, machine.env).log.error("%s", error)

    async def _move_to_own_pools(self, versions: Collection[int]) -> None:
        from podwire.agents.calico.node import own_pools

        machine = self._machine
        await own_pools.replace_supplied(self._resources, versions, self.pools)
        name = self._config.kubernetes_name
        if old := await own_pools.leave_old_blocks(name, self._resources, self._ipam):
            log = machine.unit_env(FELIX, machine.env).log
            log.info("Restarting %d pods whose addresses are of an earlier IP pool", len(old))
            machine.renew_pods_within(old, own_pools.GRACE_S)
            await own_pools.until_removed(old, self._resources)
        self._has_own_pools = True

    async def _without_endpoint(self, sandbox_ids: list[str]) -> list[str]:
        endpoints = await self._resources.list("WorkloadEndpoint") if sandbox_ids else ()
        known = {spec_of(each).get("containerID") for each in endpoints}
        return [each for each in sandbox_ids if each not in known]

    async def _retry(self, attempt: Callable[[], Awaitable[None]]) -> None:
        """Repeat an attempt until etcd is available."""
        while True:
            try:
                await attempt()
            except (DatastoreError, EtcdError, OSError) as error:
                log = self._machine.env.log
                log.log(level_of(error), "calico-node cannot start yet: %s", error)
                await asyncio.sleep(RETRY_S)
            else:
                return

    async def _register(self, *, is_added: bool = False) -> None:
        facts, rng = self._facts(self._address(4), is_added=is_added), self._machine.env.rng
        await start_node(facts, self._resources, self._ipam, rng)
        self._nodename.write(facts.name)

    def _facts(self, address: Address, *, is_added: bool) -> NodeFacts:
        config, settings, families = self._config, self._settings, self._settings.ip_families
        return NodeFacts(
            config.kubernetes_name,
            str(address) if 4 in families else "",
            labels=node_labels(config.kubernetes_name, config.labels),
            pools=self.pools,
            ipv6=str(self._address(6)) if 6 in families else "",
            as_number=config.machine.asn if settings.as_per_rack else None,
            initial=self._initial_resources,
            # Autodetection can select an address that all nodes have, such as that of docker0.
            is_added=is_added and address.ip in (config.ip, config.machine.ip),
            supplies_pools=self._supplies_pools(),
        )

    def _supplies_pools(self) -> bool:
        """Return whether no user has chosen the pools, apart from the cluster's range."""
        config, settings = self._config, self._settings
        if not (config.system_pods and config.installs_network and settings.has_default_pools):
            return False
        return self.own_versions is None and self.pools == settings.pools

    def _initial_resources(self) -> Iterator[Resource]:
        if reserved := self._settings.reserved:
            yield new_resource("IPReservation", "cluster-file", {"reservedCIDRs": list(reserved)})
        if self._settings.as_per_rack:
            from podwire.agents.calico.node.racks import initial_resources

            yield from initial_resources(self._config, self._settings)

    async def _ensure_bgp_configuration(self) -> None:
        """Create the default BGPConfiguration if the settings need one and none exists."""
        if not self._settings.as_per_rack and (spec := self._settings.bgp_configuration):
            with contextlib.suppress(AlreadyExistsError):
                await self._resources.create(new_resource("BGPConfiguration", "default", spec))
