"""confd as a daemon: follows the datastore and Services, and updates speaker and files.

A change only marks the configuration as stale; one task then brings it up to date and configures
the speaker.  The files, which are only for users to read, are written when changes pause.

Pods and other nodes' blocks cause no work.  A node change costs a scan of the BGPPeers, and in a
full mesh one session (``core/mesh.py``).  Any other change rebuilds the configuration, as in
Calico's confd, by scanning all nodes and peers, and all Services if any are announced.  The pause
after a rebuild grows with its duration.
"""

from __future__ import annotations

import asyncio
import base64
import binascii
from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.config import CALICO_TIMERS
from podwire.agents.calico.confd.core.mesh import Mesh
from podwire.agents.calico.confd.core.peering import concerns, is_in_mesh
from podwire.agents.calico.confd.core.plan import make_plan
from podwire.agents.calico.confd.core.services import read_services, wants_services
from podwire.agents.calico.confd.core.speaker import SpeakerConfigs
from podwire.agents.calico.confd.core.state import StateReader, confirmed_claims, owned_blocks
from podwire.agents.calico.ipam.core.model import affinity_prefix, block_key
from podwire.agents.calico.resources.errors import DatastoreError
from podwire.agents.calico.resources.kinds import resource_prefix
from podwire.agents.calico.store.datastore import Query
from podwire.agents.calico.store.mirror import Mirror
from podwire.agents.calico.store.pace import MAX_PAUSE_S, Pace
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.base.values import value_class
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.kube.client.informer import Informer, SharedInformers
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, SECRETS, SERVICES
from podwire.etcd.client import EtcdError

if TYPE_CHECKING:
    from collections.abc import Callable, Collection
    from pathlib import Path

    from podwire.agents.bird.core.config import BfdOptions, SpeakerConfig, Timers
    from podwire.agents.calico.confd.core.peering import Secret
    from podwire.agents.calico.confd.core.plan import BgpPlan
    from podwire.agents.calico.confd.core.services import Service
    from podwire.agents.calico.confd.core.state import BgpNode, State
    from podwire.agents.calico.ipam.core.model import Affinity
    from podwire.agents.calico.store.datastore import Datastore
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.client.rest import RestClient

CONFIG_DIR: Final = "etc/calico/confd/config"
# Files are written when nothing has changed for QUIET_S, but after MAX_UNWRITTEN_S at the latest.
QUIET_S: Final = 0.3
MAX_UNWRITTEN_S: Final = 5.0
# How long to wait for the first list of Secrets before disabling the sessions that need one.
SECRETS_WAIT_S: Final = 2.0
# Between attempts after an error, such as a full disk.
RETRY_S: Final = 2.0
# See ``Pace``; short, because BGP sessions wait for the configuration.
MAX_YIELD_S: Final = 0.2
_NO_PASSWORD: Final = "the BGP sessions that refer to it have no password"
_KINDS: Final = ("Node", "BGPConfiguration", "BGPPeer", "BGPFilter", "IPPool")


@value_class
class ConfdConfig:
    """Settings of confd on one node.

    ``root`` is the node's root directory; ``router_id`` is calico-node's CALICO_ROUTER_ID.
    ``bfd`` enables BFD with the peers, for which Calico's resources have no field.
    ``on_missing_passwords`` receives the reason for each password that cannot be read.
    ``version`` is the IP version of the speaker that it configures.  ``namespace`` returns that of
    calico-node, where the Secrets of BGP passwords are.
    """

    node_name: str
    root: Path
    router_id: str = ""
    timers: Timers = CALICO_TIMERS
    recovery_wait_s: float = 240.0
    bfd: BfdOptions | None = None
    on_missing_passwords: Callable[[list[str]], None] = lambda reasons: None
    version: int = 4
    namespace: Callable[[], str] = lambda: "kube-system"


async def run_confd(
    config: ConfdConfig,
    env: RoleEnv,
    datastore: Datastore,
    client: RestClient,
    on_config: Callable[[SpeakerConfig], None],
    mirror: Mirror | None = None,
) -> None:
    """Run until cancelled; ready with the first configuration.

    ``client`` reads Secrets and Services, which are watched only if the configuration needs them.
    ``on_config`` is called with every new configuration.  ``mirror`` is a shared one that covers
    ``prefixes_of`` the node and that the caller runs.
    """
    await _Confd(config, env, datastore, client, on_config, mirror).run()


def prefixes_of(node_name: str, versions: tuple[int, ...] = (4,)) -> tuple[str, ...]:
    """The datastore's prefixes that a node's configuration depends on."""
    return *map(resource_prefix, _KINDS), *(affinity_prefix(node_name, each) for each in versions)


class _Confd:
    def __init__(
        self,
        config: ConfdConfig,
        env: RoleEnv,
        datastore: Datastore,
        client: RestClient,
        on_config: Callable[[SpeakerConfig], None],
        mirror: Mirror | None,
    ) -> None:
        self._config = config
        self._env = env
        self._client = client
        self._on_config = on_config
        self._informers: SharedInformers | None = None
        # By namespace and name.
        self._secrets: dict[tuple[str, str], tuple[Informer, asyncio.Task[None]]] = {}
        self._stale = asyncio.Event()
        self._pace = Pace(env.clock.monotonic, max_yield_s=MAX_YIELD_S)
        self._datastore = datastore
        self._claims = affinity_prefix(config.node_name, config.version)
        prefixes = prefixes_of(config.node_name, (config.version,))
        self._runs_mirror = mirror is None
        self._mirror = mirror or Mirror(datastore, prefixes, None, env.log)
        self._configs = SpeakerConfigs(config.timers, config.recovery_wait_s)
        self._reader = StateReader(config.version)
        self._sent: SpeakerConfig | None = None
        # The size of the cluster, for ``Pace``.
        self._nodes = 1
        # The state of the last plan, and this node in it.
        self._last: tuple[State, BgpNode] | None = None
        # The last configuration, the nodes changed since, and whether it needs a full rebuild.
        self._mesh: Mesh | None = None
        self._mesh_changes: dict[str, BgpNode | None] = {}
        self._needs_rebuild = True
        # What is not written to the files yet, and since when.
        self._unwritten: Mesh | None = None
        self._unwritten_since = 0.0
        self._problems: tuple[str, ...] = ()
        self._last_error = ""
        self._passwords: dict[Secret, str] = {}
        self._retry = False
        # This node's confirmed block affinities, by key.
        self._confirmed: dict[str, Affinity] = {}
        # Those whose block names this node, too.
        self._verified: dict[str, Affinity] = {}
        self._mirror.subscribe(prefixes, self._resources_changed)

    def _resources_changed(self, keys: tuple[str, ...]) -> None:
        """Ignore changes that do not concern BGP, such as a node's new tunnel address."""
        has_changes = self._reader.note(self._mirror.items, keys, self._matters)
        self._needs_rebuild |= self._update_claims(keys) or has_changes
        if self._needs_rebuild or self._mesh_changes:
            self._stale.set()

    def _matters(self, node: BgpNode, now: BgpNode | None) -> bool:
        """Return whether a node's change needs a rebuild; if not, queue it for ``_update_mesh``."""
        if self._needs_rebuild or self._last is None or concerns(*self._last, node):
            return True
        if is_in_mesh(*self._last, node):
            self._mesh_changes[node.name] = now
        return False

    def _update_claims(self, keys: tuple[str, ...]) -> bool:
        """Update this node's confirmed affinities; returns True if one was added or removed."""
        items, has_changes = self._mirror.items, False
        for key in keys:
            if not key.startswith(self._claims):
                continue
            kvp = items.get(key)
            claims = () if kvp is None else confirmed_claims((kvp,))
            if claims:
                self._confirmed[key] = claims[0]
            elif self._confirmed.pop(key, None) is None:
                continue
            has_changes = True
        return has_changes

    def _changed(self, event: object, old: object, new: object) -> None:
        self._needs_rebuild = True
        self._stale.set()

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            if self._runs_mirror:
                group.create_task(self._mirror.run(), name="confd.mirror")
            await self._mirror.synced.wait()
            while True:
                self._stale.clear()
                began = self._env.clock.monotonic()
                if self._needs_rebuild or self._retry or not self._update_mesh():
                    await self._update(group)
                took = self._env.clock.monotonic() - began
                finished_at = self._env.clock.monotonic()
                await self._idle()
                if self._stale.is_set():
                    # After a pause, a change is handled as soon as its burst is over.
                    paused = self._env.clock.monotonic() - finished_at >= MAX_PAUSE_S
                    await self._pace.rest(0.0 if paused else took, self._stale, self._nodes)

    async def _idle(self) -> None:
        """Wait until something changed, or it is time to retry; writes the files while idle."""
        if self._unwritten is not None:
            await self._changes_within(QUIET_S)
            waited = self._env.clock.monotonic() - self._unwritten_since
            if not self._stale.is_set() or waited >= MAX_UNWRITTEN_S:
                self._write_files()
        await self._changes_within(RETRY_S if self._retry else None)

    async def _changes_within(self, seconds: float | None) -> None:
        await wait_for_event(self._stale, seconds)

    def _write_files(self) -> None:
        """Write the speaker's current configuration to the files; retried after an error."""
        assert self._unwritten is not None
        try:
            self._write(self._unwritten)
        except (PodwireError, OSError) as error:
            self._retry = True
            if str(error) != self._last_error:
                self._last_error = str(error)
                self._env.log.warning("%s", error)
        else:
            self._unwritten, self._last_error = None, ""

    def _update_mesh(self) -> bool:
        """Configure the speaker for the nodes that have changed; False if that is not enough."""
        changes, self._mesh_changes = self._mesh_changes, {}
        if self._mesh is None:
            return False
        speaker = self._mesh.change(changes)
        if speaker is None:
            return False
        self._nodes = max(self._nodes, len(speaker.bgp))
        self._send(speaker, self._mesh)
        return True

    async def _update(self, group: asyncio.TaskGroup) -> None:
        """Compute the plan and configure the speaker; retried after an error."""
        self._retry = self._needs_rebuild = False
        self._mesh = None
        try:
            state = await self._read()
        except (DatastoreError, EtcdError) as error:
            self._retry = True
            self._log_problems((str(error),))
            return
        self._nodes = len(state.nodes)
        own = state.node(self._config.node_name)
        self._last = None if own is None else (state, own)
        if self._informers is None and wants_services(state.config):
            await self._follow_services(group)
        plan = self._plan(state)
        if plan is None:
            return
        problems = list(plan.problems)
        await self._read_passwords(group, plan, problems)
        self._config.on_missing_passwords(
            [each.partition(";")[0] for each in problems if each.endswith(_NO_PASSWORD)]
        )
        try:
            speaker = self._configs.make(plan, self._passwords)
        except PodwireError as error:
            self._retry = True
            self._log_problems((*problems, str(error)))
            return
        self._log_problems((*problems, *self._configs.problems))
        self._mesh = Mesh(state, plan, self._configs, self._passwords, speaker)
        self._send(speaker, self._mesh)

    def _send(self, speaker: SpeakerConfig, mesh: Mesh) -> None:
        if self._unwritten is not None:
            self._unwritten = mesh
        if speaker == self._sent:
            return
        first = self._sent is None
        self._sent = speaker
        if self._unwritten is None:
            self._unwritten, self._unwritten_since = mesh, self._env.clock.monotonic()
        self._on_config(speaker)
        if first:
            self._env.ready(f"confd configured {len(speaker.bgp)} BGP sessions")

    async def _follow_services(self, group: asyncio.TaskGroup) -> None:
        """Watch Services from now on; most clusters do not announce any."""
        informers = self._informers = SharedInformers(self._client, self._env.log)
        for resource in (SERVICES, ENDPOINTSLICES):
            informers.informer(resource).add_handler(self._changed)
        group.create_task(informers.run(), name="confd.informers")
        await informers.wait_synced()

    async def _read(self) -> State:
        """The current state; reads new blocks to verify that they belong to this node."""
        claims = dict(self._confirmed)
        verified = {key: claim for key, claim in claims.items() if self._verified.get(key) is claim}
        unseen = [claim for key, claim in claims.items() if key not in verified]
        if unseen:
            queries = (Query(block_key(claim.cidr)) for claim in unseen)
            found = await self._datastore.read(*queries)
            blocks = {
                claim.cidr: kvps[0].value
                for claim, kvps in zip(unseen, found.results, strict=True)
                if kvps
            }
            ours = owned_blocks(unseen, blocks).get(self._config.node_name, ())
            verified |= {key: claim for key, claim in claims.items() if claim.cidr in ours}
        self._verified = verified
        self._retry = self._retry or len(verified) < len(claims)
        own = tuple(claim.cidr for claim in verified.values())
        blocks_of = {self._config.node_name: tuple(sorted(own))} if own else {}
        self._mesh_changes.clear()
        return self._reader.read(blocks_of)

    def _services(self) -> tuple[Service, ...]:
        informers = self._informers
        if informers is None:
            return ()
        services, slices = (
            informers.informer(resource).lister.list() for resource in (SERVICES, ENDPOINTSLICES)
        )
        return read_services(services, slices, self._config.version)

    def _plan(self, state: State) -> BgpPlan | None:
        services = self._services()
        hold_s = self._config.timers.hold_s
        try:
            return make_plan(
                state,
                self._config.node_name,
                services,
                router_id=self._config.router_id,
                bfd=self._config.bfd,
                hold_s=None if hold_s == CALICO_TIMERS.hold_s else hold_s,
            )
        except UsageError as error:
            self._log_problems((str(error),))
            return None

    def _follow_secrets(
        self, namespace: str, names: Collection[str], group: asyncio.TaskGroup
    ) -> dict[str, Informer]:
        """Watch only these Secrets, each by its name, which is all that Calico's Role allows."""
        for key in [*self._secrets]:
            if key[0] != namespace or key[1] not in names:
                self._secrets.pop(key)[1].cancel()
        for name in names:
            if (namespace, name) not in self._secrets:
                informer = Informer(
                    self._client,
                    SECRETS,
                    namespace=namespace,
                    field_selector=f"metadata.name={name}",
                    log=self._env.log,
                )
                informer.add_handler(self._changed)
                task = group.create_task(informer.run(), name="confd.secrets")
                self._secrets[namespace, name] = informer, task
        return {name: self._secrets[namespace, name][0] for name in names}

    async def _read_passwords(
        self, group: asyncio.TaskGroup, plan: BgpPlan, problems: list[str]
    ) -> None:
        wanted = dict.fromkeys(peer.password for peer in plan.peers if peer.password is not None)
        if not (wanted or self._secrets):
            return
        namespace = self._config.namespace()
        if not namespace:  # the sessions with a password wait
            self._retry = True
            return
        informers = self._follow_secrets(namespace, [each.name for each in wanted], group)
        await asyncio.gather(
            *(wait_for_event(each.synced, SECRETS_WAIT_S) for each in informers.values())
        )
        found: dict[Secret, str] = {}
        for secret in wanted:
            if not informers[secret.name].synced.is_set():
                # A known password stays, and a session without one waits.
                if secret in self._passwords:
                    found[secret] = self._passwords[secret]
                problems.append(
                    f"Secret {namespace}/{secret.name} cannot be read yet; check that a Role lets "
                    "the service account kube-system/calico-node list and watch it"
                )
                self._retry = True
                continue
            # As upstream, a session whose password is missing has none.
            found[secret] = ""
            obj = informers[secret.name].lister.get(namespace, secret.name)
            if obj is None:
                problems.append(f"no Secret {namespace}/{secret.name}; {_NO_PASSWORD}")
                continue
            try:
                data = (obj.get("data") or {})[secret.key]
                found[secret] = base64.b64decode(data, validate=True).decode()
            except KeyError:
                problems.append(
                    f"Secret {namespace}/{secret.name} has no key {secret.key}; {_NO_PASSWORD}"
                )
            except binascii.Error, UnicodeDecodeError:
                problems.append(
                    f"Secret {namespace}/{secret.name}: {secret.key} is not text; {_NO_PASSWORD}"
                )
        self._passwords = found

    def _write(self, mesh: Mesh) -> None:
        """Write the files that differ, each atomically."""
        directory = self._config.root / CONFIG_DIR
        directory.mkdir(parents=True, exist_ok=True)
        for name, text in mesh.files().items():
            path = directory / name
            if path.exists() and path.read_bytes() == text.encode():
                continue
            replace_file(path, text.encode())

    def _log_problems(self, problems: tuple[str, ...]) -> None:
        """Log new problems; one that lasts is logged once."""
        for problem in problems:
            if problem not in self._problems:
                self._env.log.warning("%s", problem)
        self._problems = problems
