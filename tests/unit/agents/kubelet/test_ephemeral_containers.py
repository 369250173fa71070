"""Ephemeral containers join a running pod, run once, and do not count for it."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.cluster.kubelet_world import NGINX, KubeletHarness, node

if TYPE_CHECKING:
    from pathlib import Path


def debug(world: KubeletHarness, pod: str, *containers: dict[str, Any]) -> None:
    obj = json.loads(json.dumps(world.pod(pod)))
    obj["spec"]["ephemeralContainers"] = list(containers)
    world.api.put(f"/api/v1/namespaces/default/pods/{pod}", obj)


def states(world: KubeletHarness, pod: str) -> dict[str, str]:
    found = world.status(pod).get("ephemeralContainerStatuses", ())
    return {each["name"]: next(iter(each["state"])) for each in found}


def log_of(root: Path, container: str) -> str:
    (log,) = root.glob(f"var/log/pods/default_a_*/{container}/0.log")
    return log.read_text()


async def test_an_ephemeral_container_runs_once_in_its_pod(tmp_path: Path) -> None:
    fetch = {"name": "d", "image": "busybox", "command": ["wget", "-qO-", "http://localhost"]}
    sleep = {"name": "e", "image": "busybox", "command": ["sleep", "999"]}
    async with node(tmp_path) as world:
        world.create("a", NGINX, terminationGracePeriodSeconds=0)
        await world.running("a")
        debug(world, "a", fetch)
        await world.api.until(lambda: states(world, "a") == {"d": "terminated"})
        (status,) = world.status("a")["ephemeralContainerStatuses"]
        assert status["state"]["terminated"]["exitCode"] == 0
        assert (status["ready"], status["restartCount"]) == (False, 0)
        assert "Welcome to nginx" in log_of(tmp_path, "d")
        debug(world, "a", fetch, sleep, {"name": "f", "image": "nosuch/image"})
        wanted = {"d": "terminated", "e": "running", "f": "waiting"}
        await world.api.until(lambda: states(world, "a") == wanted)
        assert world.status("a")["phase"] == "Running"
        assert world.ready("a")

        def started() -> set[str]:
            return {
                event["involvedObject"].get("fieldPath")
                for event in world.api.events
                if event["reason"] == "Started"
            }

        await world.api.until(lambda: "spec.ephemeralContainers{e}" in started())


async def test_a_pod_terminates_without_waiting_for_its_ephemeral_containers(
    tmp_path: Path,
) -> None:
    async with node(tmp_path) as world:
        main = {"name": "c", "image": "busybox", "command": ["sleep", "999"]}
        world.create("a", main, restartPolicy="Never", terminationGracePeriodSeconds=0)
        await world.running("a")
        debug(world, "a", {"name": "e", "image": "busybox", "command": ["sleep", "999"]})
        await world.api.until(lambda: states(world, "a") == {"e": "running"})
        worker = world.kubelet.find("default", "a")
        assert worker is not None
        worker.signal("c", "KILL")
        await world.api.until(lambda: states(world, "a") == {"e": "terminated"})
        await world.api.until(lambda: world.status("a")["phase"] == "Failed")


async def test_a_targeted_container_sees_the_processes_and_files_of_another(tmp_path: Path) -> None:
    async with node(tmp_path) as world:
        world.create("a", NGINX, terminationGracePeriodSeconds=0)
        await world.running("a")
        script = "ps; kill -0 1 && head -c9 /proc/1/root/usr/share/nginx/html/index.html; kill 1"
        look = {"name": "d", "image": "busybox", "command": ["sh", "-c", script]}
        debug(world, "a", look | {"targetContainerName": "web"})
        # A PID namespace terminates with its process 1.
        await world.api.until(lambda: world.container("a").get("restartCount") == 1)
        await world.api.until(lambda: states(world, "a") == {"d": "terminated"})
        text = log_of(tmp_path, "d")
        assert "1 root      0:00 nginx" in text
        assert f"sh -c {script}" in text
        assert "<!DOCTYPE" in text


@pytest.mark.parametrize(
    ("init", "state"),
    [
        ({"command": ["sleep", "999"]}, "running"),
        ({"command": ["sleep", "999"], "restartPolicy": "Always"}, "running"),
        ({"command": ["true"]}, "terminated"),
    ],
    ids=["init container", "sidecar", "completed"],
)
async def test_the_target_may_be_an_init_container(
    tmp_path: Path, init: dict[str, Any], state: str
) -> None:
    async with node(tmp_path) as world:
        first = {"name": "init", "image": "busybox", **init}
        world.create("a", NGINX, initContainers=[first], terminationGracePeriodSeconds=0)
        await world.api.until(
            lambda: any(
                state in each["state"]
                for each in world.status("a").get("initContainerStatuses", ())
            )
        )
        look = {"name": "d", "image": "busybox", "command": ["ps"], "targetContainerName": "init"}
        debug(world, "a", look)
        await world.api.until(lambda: states(world, "a") == {"d": "terminated"})
        assert ("1 root      0:00 sleep 999" in log_of(tmp_path, "d")) == (state == "running")
