"""The control plane's log lines for nodes that miss their heartbeats."""

from __future__ import annotations

import dataclasses
import logging
from types import SimpleNamespace
from typing import TYPE_CHECKING, cast

from podwire.agents.flannel.control_plane import SUBNETS, FlannelControlPlane
from podwire.agents.flannel.core.lease import LeaseAttrs, format_value
from podwire.etcd.client import EtcdClient
from podwire.etcd.core.access import NO_ACCESS
from tests.support.etcd.etcd_servers import memory_etcd, role_env

if TYPE_CHECKING:
    import pytest

    from podwire.agents.pod_network import ControlPlane
    from podwire.emulator.base.clock import Clock


async def test_the_nodes_of_a_lost_machine_share_one_list(caplog: pytest.LogCaptureFixture) -> None:
    stopped = cast("Clock", SimpleNamespace(monotonic=lambda: 0.0, time=lambda: 0.0))
    env = dataclasses.replace(role_env(), clock=stopped)
    caplog.set_level(logging.INFO, env.log.name)
    async with memory_etcd() as etcd, EtcdClient([etcd.endpoint]) as client:
        for n in (1, 2, 3):
            lease = await client.lease_grant(600)
            key = SUBNETS + b"10.2.%d.0-24" % n
            await client.put(key, format_value(LeaseAttrs(n)), lease=lease.id)
        plane = SimpleNamespace(env=env, etcd_endpoints=(etcd.endpoint,), etcd_access=NO_ACCESS)
        flannel = FlannelControlPlane({})
        for n in (1, 2, 3):
            await flannel.node_silent(cast("ControlPlane", plane), f"node-{n}", f"0.0.0.{n}")
            assert f"node-{n} silent; flannel lease expires in" in caplog.text
        assert etcd.member.engine.counts.ranges == 1
