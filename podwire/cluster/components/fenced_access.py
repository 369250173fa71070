"""Gives a control plane an access to etcd that is valid only while it holds the lock.

The holder of the lock also keeps the cluster's record.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from podwire.cluster.components.control_plane_lock import ControlPlaneLock
from podwire.emulator.base.notices import ETCD
from podwire.emulator.host.sockets.own_servers import OwnServers
from podwire.etcd.client import EtcdClient
from podwire.etcd.client.fence import fenced

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from podwire.cluster.components.cluster_record import RecordKeeper
    from podwire.cluster.components.control_plane_lock import Holder
    from podwire.emulator.host.role import RoleEnv
    from podwire.etcd.core.access import EtcdAccess


@contextlib.asynccontextmanager
async def fenced_access(
    endpoints: Sequence[str],
    access: EtcdAccess,
    holder: Holder,
    record: RecordKeeper | None,
    env: RoleEnv,
    *,
    is_embedded: bool,
) -> AsyncIterator[EtcdAccess]:
    """Run the body with the lock in etcd, and with an access whose writes compare it."""
    async with EtcdClient(
        endpoints,
        access=access,
        notices=env.server(ETCD),
        network=OwnServers(env.guard) if is_embedded else None,
    ) as client:
        lock = ControlPlaneLock(client, holder, env.log)
        # An embedded etcd stops with its cluster.
        async with (
            lock.held(releases=not is_embedded),
            contextlib.nullcontext() if record is None else record.kept(client, env),
        ):
            yield fenced(access, lock)
