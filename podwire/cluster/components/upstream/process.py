"""The process of the component ``controlplane`` in a cluster with ``--kubernetes``.

kube-apiserver needs seconds until it serves, so this module imports only what starting it takes.
The rest of the control plane (``assembly.py``) is imported meanwhile.
"""

from __future__ import annotations

import asyncio
import gc
import os
from typing import TYPE_CHECKING

from podwire.cluster.components.cluster_record import RecordKeeper
from podwire.cluster.components.control_plane_lock import holder_of
from podwire.cluster.components.control_plane_process import COLLECT_AFTER
from podwire.cluster.components.fenced_access import fenced_access
from podwire.cluster.components.upstream.files import Listeners, write_files
from podwire.cluster.components.upstream.launcher import Launcher
from podwire.cluster.state.credentials import Credentials
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.sockets.listener import listen_tcp

if TYPE_CHECKING:
    import socket

    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.supervisor.zygote import Child
    from podwire.emulator.host.role import RoleEnv


async def run(plan: ClusterPlan, child: Child, env: RoleEnv) -> None:
    """Run the real control plane of this cluster until cancelled; ``child`` takes its reports."""
    # The supervisor's faults signal this group, so that they reach the three programs.
    os.setpgid(0, 0)
    gc.set_threshold(COLLECT_AFTER)
    credentials, holder = Credentials.read(plan.pki), holder_of(plan)
    locked = fenced_access(
        plan.etcd_endpoints,
        plan.spec.etcd_access,
        holder,
        RecordKeeper(plan.spec),
        env,
        is_embedded=plan.embedded_etcd,
    )
    async with locked as access, asyncio.TaskGroup() as group:
        listeners = Listeners(
            tokens=_listen(plan.api_host, "the token webhook", env),
            extensions=_listen(plan.api_host, "the extension server", env),
        )
        launcher = Launcher(plan, write_files(plan, credentials, listeners), child, env.log, group)
        await launcher.start_apiserver()

        from podwire.cluster.components.upstream import assembly

        config = assembly.configure(plan, credentials, access)
        await assembly.run(plan, config, listeners, launcher, child.advanced, env)


def _listen(host: str, what: str, env: RoleEnv) -> socket.socket:
    try:
        return listen_tcp(host, 0, guard=env.guard, what=what)
    except OSError as error:
        raise UsageError(f"cannot listen on {host}: {error.strerror}") from None
