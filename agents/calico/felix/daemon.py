"""felix as a daemon: follows the datastore and reconciles the kernel (shell).

A change of the datastore only wakes the one task that reconciles: it reads everything into a state,
computes what the kernel must contain and applies what differs.  All changes that arrive during a
run are handled by the next.

Only a changed resource is parsed again, and it is ignored if felix's view of it is unchanged.  A
pod of another node costs one check per IP set, whatever the numbers of pods and nodes are
(``core/elsewhere.py``).  A node change recomputes that node and its blocks, a block change that
block (``core/other_nodes.py``).  Any other change scans this node's pods and all policies, nodes
and blocks, and recomputes the chains and sets whose inputs differ; the pause after it grows with
the scan's duration and the number of nodes.  A policy change interrupts the pause: pods start
within milliseconds, and a policy must apply to pods created after it.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from dataclasses import field
from typing import TYPE_CHECKING, Final

from podwire.agents.calico.felix.core.apply import Dataplane
from podwire.agents.calico.felix.core.compute import compute
from podwire.agents.calico.felix.core.model import Host, NodeInfo, State
from podwire.agents.calico.felix.core.other_nodes import OtherNodes
from podwire.agents.calico.felix.core.state_reader import PREFIXES, StateReader
from podwire.agents.calico.ipam.core.model import block_prefix
from podwire.agents.calico.store.mirror import Mirror
from podwire.agents.calico.store.pace import Pace
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.memo import Memo
from podwire.emulator.base.values import value_class
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.net.stack.ip.family import FAMILIES

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.calico.store.datastore import Datastore
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs

# How soon to try again if a device does not exist yet; it may appear at any moment.
RETRY_S: Final = 0.25
# In the keys of NetworkPolicies, GlobalNetworkPolicies and Tiers.
_POLICIES: Final = ("networkpolicies/", "/tiers/")


@value_class
class FelixConfig:
    """Settings of felix for one IP ``version`` of a node.

    ``vxlan_source_ports`` is the range of source ports that VXLAN packets have on this host.
    ``min_sync_s`` is the shortest pause after a sync.  Every ``resync_s`` felix also checks what
    other programs changed in the kernel (IptablesRefreshInterval, 90 s by default).
    """

    node_name: str
    nic: str = "eth0"
    vxlan_source_ports: tuple[int, int] = (0, 0)
    min_sync_s: float = 0.02
    resync_s: float = 30.0
    # The fields of FelixConfigurations that the environment overrides.
    overrides: dict[str, object] = field(default_factory=dict)
    # Gets the dataplane of a run when that has programmed the kernel.
    on_programmed: Callable[[Dataplane], None] = lambda dataplane: None
    version: int = 4


async def run_felix(
    config: FelixConfig,
    env: RoleEnv,
    kernel: Kernel,
    datastore: Datastore,
    mirror: Mirror | None = None,
) -> None:
    """Run until cancelled; ready when the kernel is programmed for the first time.

    ``mirror`` is a shared one that covers ``state_reader.PREFIXES`` and that the caller runs.
    """
    await _Felix(config, env, kernel.root, datastore, mirror).run()


class _Felix:
    def __init__(
        self,
        config: FelixConfig,
        env: RoleEnv,
        ns: NetNs,
        datastore: Datastore,
        mirror: Mirror | None,
    ) -> None:
        self._config = config
        self._env = env
        self._ns = ns
        self._dirty = asyncio.Event()
        self._pace = Pace(env.clock.monotonic, config.min_sync_s)
        self._rest_timer: asyncio.Timeout | None = None
        self._runs_mirror = mirror is None
        self._mirror = mirror or Mirror(datastore, PREFIXES, None, env.log)
        # Watched only once VXLAN is in use; without it, the routes to blocks come from BGP.
        self._blocks = Mirror(
            datastore, (block_prefix(config.version),), self._blocks_changed, env.log
        )
        self._follows_blocks = False
        self._dataplane = Dataplane(
            ns, vxlan_source_ports=config.vxlan_source_ports, version=config.version
        )
        self._memo = Memo()
        self._others = OtherNodes()
        self._reader = StateReader(
            config.node_name, self._dataplane.elsewhere, self._others, config.version
        )
        self._warnings: tuple[str, ...] = ()
        self._last_error = ""
        self._nodes = 1
        # The state that the kernel was last programmed with, None if that was incomplete.
        self._applied: State | None = None
        # This node in the state that was read last.
        self._me: NodeInfo | None = None
        # Whether the kernel has changes of other nodes that are newer than ``_applied``.
        self._is_ahead = False
        # Whether the state must be read again; other nodes' changes are applied without that.
        self._is_stale = True
        self._mirror.subscribe(PREFIXES, self._resources_changed)

    async def run(self) -> None:
        # As upstream, only at the start.
        self._ns.sysctl[FAMILIES[self._config.version].forwarding_sysctl] = 1
        try:
            async with asyncio.TaskGroup() as group:
                if self._runs_mirror:
                    group.create_task(self._mirror.run(), name="felix.datastore")
                group.create_task(self._sync_loop(group), name="felix.sync")
        finally:
            self._mirror.unsubscribe(self._resources_changed)

    def _resources_changed(self, keys: tuple[str, ...]) -> None:
        if self._reader.note(self._mirror.items, keys) or self._applied is None:
            self._read_again()
            if self._rest_timer is not None and any(x in key for key in keys for x in _POLICIES):
                self._rest_timer.reschedule(0)
                self._rest_timer = None
        elif self._dataplane.elsewhere.changed or self._others.have_changed:
            self._dirty.set()

    def _blocks_changed(self, keys: tuple[str, ...]) -> None:
        has_changes = self._reader.note_blocks(self._blocks.items, keys)
        if self._applied is None or (has_changes and self._applied.vxlan_enabled):
            self._read_again()
        elif self._others.have_changed:
            self._dirty.set()

    def _read_again(self) -> None:
        self._is_stale = True
        self._dirty.set()

    async def _sync_loop(self, group: asyncio.TaskGroup) -> None:
        await self._mirror.synced.wait()
        first, resync = True, True
        while True:
            await self._env.gate.before_sync()
            self._dirty.clear()
            began = self._env.clock.monotonic()
            complete = False
            state = self._applied
            is_simple = self._me is not None and not self._others.share_tunnel_address
            if state is None or resync or self._is_stale or not is_simple:
                state = self._read()
            if state.vxlan_enabled and not self._follows_blocks:
                self._follows_blocks = True
                group.create_task(self._blocks.run(), name="felix.blocks")
                await self._blocks.synced.wait()
                state = self._read()
            try:
                complete = self._sync(state, resync=resync)
            except PodwireError as error:
                self._log_error(str(error))
            else:
                if first:
                    first = False
                    self._config.on_programmed(self._dataplane)
                    self._env.ready(f"felix is programming {self._config.node_name}")
            took = self._env.clock.monotonic() - began
            await self._rest(took)
            timeout_s = self._config.resync_s if complete else RETRY_S
            has_changed = await wait_for_event(self._dirty, timeout_s)
            # After an error it is not known what the kernel has.
            resync = not has_changed or bool(self._last_error)

    async def _rest(self, took_s: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(None) as self._rest_timer:
                try:
                    await self._pace.rest(took_s, self._dirty, self._nodes)
                finally:
                    self._rest_timer = None

    def _read(self) -> State:
        self._is_stale = False
        state = self._reader.read(self._blocks.items, self._host())
        self._others.forget_changes()
        self._me, self._nodes = state.this_node(), len(state.nodes)
        return state

    def _sync(self, state: State, *, resync: bool) -> bool:
        """Apply a state; unless ``resync``, only if it differs from the one applied last."""
        self._log_warnings(state)
        applied, self._applied = self._applied, None
        if not state.settings.is_enabled:
            # As upstream, what was programmed before stays, but is no longer updated.
            self._dataplane.programmed = None
            return True
        if not resync and (state is applied or (state == applied and not self._is_ahead)):
            self._dataplane.apply_elsewhere()
            if self._others.have_changed and self._me is not None:
                self._is_ahead = True
                difference = self._others.difference(state, self._me)
                self._others.forget_changes()
                if not self._dataplane.apply_difference(difference):
                    return False
            self._applied = state
            return True
        self._is_ahead = False
        known = self._dataplane.rejected
        complete = self._dataplane.apply(
            compute(state, self._memo), insert=state.settings.insert, resync=resync
        )
        for text in self._dataplane.rejected:
            if text not in known:
                self._env.log.error("felix: dataplane update failed: %s", text)
        self._last_error = ""
        if self._host() != state.host:
            # A tunnel's new address is one of the host's addresses, which the state contains.
            self._read_again()
        if complete:
            self._applied = state
        return complete

    def _host(self) -> Host:
        ns = self._ns
        nic = ns.devices.get(self._config.nic)
        addresses = tuple(sorted({each.ip for each in ns.addrs(version=self._config.version)}))
        mtu = nic.mtu if nic is not None else 1500
        return Host(self._config.nic, mtu, addresses, self._config.overrides)

    def _log_error(self, text: str) -> None:
        """Log an error; a repeated one only at level DEBUG."""
        level = logging.DEBUG if text == self._last_error else logging.ERROR
        self._last_error = text
        self._env.log.log(level, "felix: dataplane update failed: %s", text)

    def _log_warnings(self, state: State) -> None:
        """Log once what felix does not enforce."""
        for text in state.rejected:
            if text not in self._warnings:
                self._env.log.warning("felix: %s", text)
        self._warnings = state.rejected
