"""Keeps the cluster's record in etcd, and refuses objects that do not fit the settings.

The control plane checks the record before it serves, and again whenever its connection to etcd is
new: etcd may have come back with a backup, with nothing, or with the data of another cluster.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
from typing import TYPE_CHECKING, Final

from podwire.cluster.components.control_plane_lock import FIRST_OBJECT, HOLDER, RETRY_S
from podwire.cluster.spec.restart_decision import ClusterRecord, Decision, Verdict, decide
from podwire.cluster.spec.stored_settings import IP_FAMILY, NETWORK, settings_of_objects
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.notices import level_of
from podwire.emulator.base.version import VERSION
from podwire.etcd.client import Code, EtcdError

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.emulator.host.role import RoleEnv
    from podwire.etcd.client import EtcdClient

# Below /registry/, which the control plane's etcd user may already write.
RECORD: Final = b"/registry/podwire/cluster"


async def read_cluster_record(client: EtcdClient) -> ClusterRecord | None:
    """Return None if etcd has no cluster; raises EtcdError and UsageError."""
    if not (await client.get(FIRST_OBJECT)).kvs:
        return None
    for stored in (await client.get(RECORD)).kvs:
        if (record := ClusterRecord.decode(stored.value)) is not None:
            return record
    return ClusterRecord("", "", await _settings_in_lock(client))


async def _settings_in_lock(client: EtcdClient) -> dict[str, object]:
    """Return the options that a separate control plane of 0.7.0 or earlier has left in its lock."""
    with contextlib.suppress(IndexError, ValueError, KeyError, TypeError, AttributeError):
        label = json.loads((await client.get(HOLDER)).kvs[0].value)["network"]
        network, family = label.removeprefix("--network=").split(" --ip-family=")
        return {NETWORK: network, IP_FAMILY: family}
    return {}


def check_record(record: ClusterRecord | None, spec: ClusterSpec) -> Decision:
    """Raise UsageError if the cluster in etcd cannot run with these settings."""
    decision = decide({} if record is None else record.settings, settings_of_objects(spec))
    if decision.verdict is Verdict.REFUSE:
        raise UsageError(
            f"etcd has a cluster with other settings, and was not changed: {decision.reason}; "
            "use that cluster's settings, or an empty etcd"
        )
    return decision


class RecordKeeper:
    """The record of the cluster ``spec``; ``on_stored`` gets each version that etcd has."""

    def __init__(
        self, spec: ClusterSpec, on_stored: Callable[[ClusterRecord], None] = lambda record: None
    ) -> None:
        self._spec = spec
        self._on_stored = on_stored
        self._record: ClusterRecord | None = None

    @contextlib.asynccontextmanager
    async def kept(self, client: EtcdClient, env: RoleEnv) -> AsyncIterator[None]:
        """Run the body while the objects in etcd fit; raises UsageError, later in a group."""
        while True:
            try:
                await self._reconcile(client, env)
            except EtcdError as error:
                env.log.log(level_of(error), "cannot read the cluster's record yet: %s", error)
                await asyncio.sleep(RETRY_S)
            else:
                break
        async with asyncio.TaskGroup() as group:
            keeping = group.create_task(self._keep(client, env), name="controlplane.record")
            yield
            keeping.cancel()

    async def _keep(self, client: EtcdClient, env: RoleEnv) -> None:
        while True:
            try:
                async with client.watch(RECORD) as batches:
                    await self._reconcile(client, env)
                    async for _ in batches:
                        await self._reconcile(client, env)
            except EtcdError as error:
                env.log.debug("watch of the cluster's record failed: %s", error)
            await asyncio.sleep(RETRY_S)

    async def _reconcile(self, client: EtcdClient, env: RoleEnv) -> None:
        """Check the stored record, and write the current one; raises UsageError on a conflict."""
        spec, known = self._spec, self._record
        stored = await read_cluster_record(client)
        decision = check_record(stored, spec)
        if stored is not None and not stored.id and spec.system_pods and spec.installs_network:
            await spec.network.mark_supplied(client, env)
        # etcd's cluster keeps its ID, and an etcd without one continues the cluster that runs here.
        identity = (stored and stored.id) or (known and known.id) or os.urandom(16).hex()
        if known is not None and identity != known.id:
            env.log.warning("etcd now has the objects of another cluster, whose settings fit")
        self._record = record = ClusterRecord(identity, VERSION, decision.settings)
        # Without objects, ``stored`` is None even if the key exists.
        if [each.value for each in (await client.get(RECORD)).kvs] != [record.encode()]:
            try:
                await client.put(RECORD, record.encode())
            except EtcdError as error:
                # A full etcd still allows reads and deletions, with which users make room.
                if error.code is not Code.RESOURCE_EXHAUSTED:
                    raise
        if record != known:
            self._on_stored(record)
