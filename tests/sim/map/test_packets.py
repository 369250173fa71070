"""The stream of packets, in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
from urllib.parse import parse_qs

import pytest

import podwire
from podwire.map.source import FrameSource
from tests.support.builders import pod
from tests.support.protocol_view import now


async def first_with(lines, text):
    async with asyncio.timeout(300):
        while text not in str(line := await anext(lines)):
            pass
    return line


@pytest.mark.slow
def test_every_offered_interface_is_captured_and_a_capture_outlasts_its_machine():
    async def scenario(cluster, source):
        def stream(query):
            return contextlib.aclosing(source.frames(parse_qs(query)))

        await cluster.apply(pod("web"))
        await cluster.wait("pod/web")
        for key in ("pod/default/web", "machine/node-1", "machine/etcd", "link/node-0/node-1"):
            async with stream(f"selected={key}") as frames:
                points = (await anext(frames))["details"]["capture_points"]
            assert len(points) >= 2
            for point in points:
                async with stream(point["query"]) as lines:
                    assert "header" in await anext(lines), point

        async with stream("selected=pod/default/web") as frames:
            point = (await anext(frames))["details"]["capture_points"][0]
            async with stream(point["query"]) as lines:
                assert "header" in await anext(lines)
                await cluster.exec("web", "curl", "-sk", "-m", "1", "https://10.3.0.1")
                await first_with(lines, "'src_name': 'web', 'dst_name': 'svc/kubernetes'")

        for query in ("gone", "node-0&interface=gone", "node-0&peer=gone", "node-0&pod=gone"):
            async with stream(f"packets={query}") as lines:
                assert "'gone'" in (await anext(lines))["problem"]

        async with stream("packets=node-0&peer=controlplane") as lines:
            await first_with(lines, "> 6443")
        async with stream("packets=node-0&peer=gateway") as lines:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(first_with(lines, "> 6443"), 15)

        async with stream("packets=node-0&peer=node-1") as lines:
            await first_with(lines, "KEEPALIVE")
            # The list's suggested filter, "bgp -routine", shows a cut after the next keepalive.
            async with cluster.cut("node-0", "node-1"), asyncio.timeout(65):
                line = await first_with(lines, "'is_retransmission': True")
            repeated = next(each for each in line["packets"] if each["is_retransmission"])
            assert (repeated["protocols"][-1], repeated["is_routine"]) == ("BGP", False)
            for fault in (cluster.hang, cluster.crash):
                async with fault("node-0"), asyncio.timeout(3):
                    line = await first_with(lines, "problem")
                    assert line == {"problem": "node-0 does not respond"}
                await first_with(lines, "BGP")

    async def main():
        options = {"network": "calico", "control_traffic": "emulated", "time": "virtual"}
        async with podwire.Cluster(nodes=2, **options) as cluster:
            machines = cluster._machines
            async with machines.client() as api:
                inputs = api, machines.status, machines.transport, now
                source = FrameSource(cluster.name, *inputs, can_act=False)
                async with contextlib.aclosing(source.live):
                    await scenario(cluster, source)

    podwire.run(main, time="virtual")
