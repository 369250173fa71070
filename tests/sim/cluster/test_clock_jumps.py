"""A cluster recovers from jumps of its wall clock; ``make torture`` does this with processes."""

from __future__ import annotations

import asyncio
import base64
import json
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from podwire.emulator.base.clock import Clock
from podwire.emulator.base.clock_jumps import CHECK_PERIOD_S
from podwire.emulator.kube.client.meta import parse_time
from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.net.sim.world import EPOCH_S, World

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

pytestmark = pytest.mark.slow

HOUR_S = 3600
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
CLIENT = """\
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  containers:
  - name: client
    image: nicolaka/netshoot
    command: [sleep, infinity]
    volumeMounts: [{name: vault, mountPath: /vault}]
  volumes:
  - name: vault
    projected:
      sources: [{serviceAccountToken: {path: token, audience: vault, expirationSeconds: 600}}]
"""
TIMED = """\
apiVersion: batch/v1
kind: CronJob
metadata: {name: early}
spec:
  schedule: "0 3,6 * * *"
  jobTemplate:
    spec:
      template:
        spec: {restartPolicy: Never, containers: [{name: job, image: busybox, command: ["true"]}]}
---
apiVersion: v1
kind: Pod
metadata: {name: limited}
spec: {activeDeadlineSeconds: 7200, containers: [{name: web, image: nginx}]}
"""
CRASHING = """\
apiVersion: v1
kind: Pod
metadata: {name: crashing}
spec: {containers: [{name: main, image: busybox, command: ["false"]}]}
"""


class SettableClock:
    """Replaces the wall clock of the running simulation."""

    def __init__(self) -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, SimLoop)
        self._loop, self._offset_s = loop, EPOCH_S
        World.of(loop).clock = Clock(loop.time, self.time)

    def time(self) -> float:
        return self._offset_s + self._loop.time()

    async def jump(self, seconds: float) -> None:
        """Set the clock, and let the components check it once."""
        self._offset_s += seconds
        await asyncio.sleep(CHECK_PERIOD_S + 1)


def play(scenario: Callable[[podwire.Cluster, SettableClock], Awaitable[None]]) -> None:
    async def main() -> None:
        clock = SettableClock()
        async with podwire.Cluster(time="virtual", nodes=1) as cluster:
            await cluster.apply(CLIENT)
            await cluster.wait("pod/client")
            await scenario(cluster, clock)

    podwire.run(main, time="virtual")


async def claims(cluster: podwire.Cluster, directory: str) -> Any:
    token = (await cluster.exec("client", "cat", f"{directory}/token")).stdout
    return json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))


def test_tokens_are_renewed_before_they_expire_and_after_each_jump() -> None:
    async def scenario(cluster: podwire.Cluster, clock: SettableClock) -> None:
        first = await claims(cluster, "/vault")
        assert first["exp"] - first["iat"] == 600
        await asyncio.sleep(550)
        assert (await claims(cluster, "/vault"))["exp"] > first["exp"]
        for seconds in (-8 * HOUR_S, 400 * 24 * HOUR_S):
            await clock.jump(seconds)
            for directory in (ACCOUNT, "/vault"):
                token = await claims(cluster, directory)
                assert token["nbf"] <= clock.time() < token["exp"]

    play(scenario)


def test_after_a_sleep_deadlines_expire_and_a_cronjob_runs_its_last_missed_time() -> None:
    async def scenario(cluster: podwire.Cluster, clock: SettableClock) -> None:
        await cluster.apply(TIMED)
        await cluster.wait("pod/limited")
        await asyncio.sleep(60)
        await clock.jump(8 * HOUR_S)
        cron = await cluster.get("cronjob/early")
        assert parse_time(cron["status"].get("lastScheduleTime")) == EPOCH_S + 6 * HOUR_S
        await cluster.wait("pod/limited", "jsonpath={.status.reason}=DeadlineExceeded", timeout=5)

    play(scenario)


def test_a_clock_that_is_set_back_stalls_no_restarts_or_events() -> None:
    async def restarts(cluster: podwire.Cluster) -> int:
        pod = await cluster.get("pod/crashing")
        return int(pod["status"]["containerStatuses"][0]["restartCount"])

    async def scenario(cluster: podwire.Cluster, clock: SettableClock) -> None:
        await cluster.apply(CRASHING)
        await asyncio.sleep(15)
        before = await restarts(cluster)
        await clock.jump(-8 * HOUR_S)
        await asyncio.sleep(60)
        assert await restarts(cluster) > before
        events = await cluster.exec("node-0", "kubectl", "get", "events", "-o", "json")
        reported = {
            each["reason"]: parse_time(each.get("lastTimestamp"))
            for each in json.loads(events.stdout)["items"]
        }
        assert reported["BackOff"] < clock.time()
        assert "NodeNotReady" not in reported

    play(scenario)
