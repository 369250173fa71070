"""Runs the embedded etcd of a cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.state.sockets import ETCD_SOCKET
from podwire.emulator.base.control_methods import ServerMethod
from podwire.emulator.host.control.transport import UNIX_SOCKETS, ControlTransport
from podwire.emulator.host.sockets.control import ControlServer
from podwire.etcd.core.pb import rpc_pb2 as pb
from podwire.etcd.server.config import EtcdConfig
from podwire.etcd.server.daemon import EtcdServer
from podwire.etcd.server.space import has_space_alarm, is_over_quota

if TYPE_CHECKING:
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.host.sockets.control import Call
    from podwire.etcd.server.member import Member

# Bytes of changes that etcd's log may have before a snapshot replaces it, unless that is larger:
# most clusters have a few MiB of keys, and many clusters may share a disk.
SNAPSHOT_BYTES: Final = 16 * 1024 * 1024


async def run(plan: ClusterPlan, env: RoleEnv, transport: ControlTransport = UNIX_SOCKETS) -> None:
    """Serve the database of this cluster until cancelled."""
    config = EtcdConfig(
        name=plan.spec.name,
        data_dir=str(plan.directory / "etcd"),
        cluster_token=plan.spec.name,
        listen_host=plan.etcd_host,
        listen_port=plan.etcd_port,
        snapshot_bytes=SNAPSHOT_BYTES,
        durability="none" if plan.is_disposable else "fsync",
        clears_space_alarm=True,
    )
    async with EtcdServer(config, env) as server:

        async def status(_: Call) -> dict[str, Any]:
            return {"faults": faults_of(server.member)}

        control = ControlServer({ServerMethod.STATUS: status}, env.log)
        try:
            await control.listen(str(plan.socket("etcd").with_name(ETCD_SOCKET)), transport)
            await server.serve()
        finally:
            await control.close()


def faults_of(member: Member) -> list[str]:
    """Why the database rejects writes, for ``podwire status``; empty if it accepts them."""
    faults = []
    if has_space_alarm(member) and is_over_quota(member):
        faults.append(
            f"the database exceeds its quota of {member.config.quota_bytes // 1024**2} MiB "
            "(NOSPACE alarm); writes are rejected until you delete objects"
        )
    elif has_space_alarm(member):
        faults.append(
            f"disk full (NOSPACE alarm): no space left for {member.config.data_dir}; "
            "writes are rejected until you free some"
        )
    if any(alarm == pb.CORRUPT for _, alarm in member.engine.alarms):
        faults.append("CORRUPT alarm; writes are rejected until 'etcdctl alarm disarm'")
    return faults
