"""What containers see of their volumes and users, and of their pod's deadline."""

from __future__ import annotations

import asyncio
import copy
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.kubelet.core.environment import ContainerConfigError, mount_path_in
from tests.support.cluster.kubelet_world import KubeletHarness, node

if TYPE_CHECKING:
    from pathlib import Path

ENV = {"POD_NAME": "web-1", "EMPTY": "", "UP": "..", "TOP": "/tmp"}


def test_a_mount_names_its_folder_by_variables() -> None:
    assert mount_path_in({}, ENV) == ""
    assert mount_path_in({"subPath": "$(POD_NAME)"}, ENV) == "$(POD_NAME)"
    assert mount_path_in({"subPathExpr": "logs/$(POD_NAME)/$$(X)"}, ENV) == "logs/web-1/$(X)"


@pytest.mark.parametrize(
    ("expression", "words"),
    [
        ("$(NO)/$(EMPTY)/$(POD_NAME)", "missing value for EMPTY, NO"),
        ("$(TOP)", "error SubPath `/tmp` must not be an absolute path"),
        ("a/$(UP)", "unable to provision SubPath `a/..`: must not contain '..'"),
    ],
)
def test_a_folder_that_may_not_be_mounted(expression: str, words: str) -> None:
    with pytest.raises(ContainerConfigError) as caught:
        mount_path_in({"subPathExpr": expression}, ENV)
    assert str(caught.value) == words


async def test_volumes_have_their_folders_and_permissions(tmp_path: Path) -> None:
    container: dict[str, Any] = {
        "name": "c",
        "image": "busybox",
        "command": [
            "sh",
            "-c",
            "stat -c '%a %n' /all /all/* /set /set/*; echo x > /own/f; ls /all/me",
        ],
        "env": [{"name": "WHO", "value": "me"}],
        "volumeMounts": [
            {"name": "all", "mountPath": "/all"},
            {"name": "all", "mountPath": "/own", "subPathExpr": "$(WHO)"},
            {"name": "set", "mountPath": "/set"},
        ],
    }
    labels = {"fieldRef": {"fieldPath": "metadata.name"}}
    files = [{"path": "name", "mode": 0o400, **labels}, {"path": "other", **labels}]
    volumes = [
        {"name": "all", "emptyDir": {}},
        {"name": "set", "downwardAPI": {"defaultMode": 0o640, "items": files}},
    ]
    async with node(tmp_path) as world:
        world.create("p", container, volumes=volumes, restartPolicy="Never")
        assert await output_of(world, "p") == [
            "777 /all", "777 /all/me", "777 /set", "400 /set/name", "640 /set/other", "f",
        ]  # fmt: skip


async def test_files_follow_labels_and_optional_objects(tmp_path: Path) -> None:
    def config(name: str, **data: str) -> None:
        meta = {"name": name, "namespace": "default"}
        path = f"/api/v1/namespaces/default/configmaps/{name}"
        world.api.put(path, {"kind": "ConfigMap", "metadata": meta, "data": data})

    async def files() -> dict[str, str]:
        content = world.kubelet._runtime.content
        await content.refresh([each.pod for each in world.kubelet.workers.values()])
        (root,) = content._roots["uid-p"].values()
        return {
            f"{folder}/{name}": root.read(f"/{folder}/{name}").decode()
            for folder in ("must", "may", "labels")
            for name in root.listdir(f"/{folder}")
        }

    labels = [{"path": "all", "fieldRef": {"fieldPath": "metadata.labels"}}]
    volumes = [
        {"name": "must", "configMap": {"name": "must"}},
        {"name": "may", "configMap": {"name": "may", "optional": True}},
        {"name": "labels", "downwardAPI": {"items": labels}},
    ]
    mounts = [{"name": each["name"], "mountPath": f"/{each['name']}"} for each in volumes]
    container = {
        "name": "c",
        "image": "busybox",
        "command": ["sleep", "99"],
        "volumeMounts": mounts,
    }
    async with node(tmp_path) as world:
        config("must", a="1")
        config("may", b="1")
        world.create("p", container, volumes=volumes)
        await world.running("p")
        assert await files() == {"must/a": "1", "may/b": "1", "labels/all": ""}
        for name in ("must", "may"):
            del world.api.objects[f"/api/v1/namespaces/default/configmaps/{name}"]
        pod = copy.deepcopy(world.pod("p"))
        pod["metadata"]["labels"] = {"x": "y"}
        world.api.put("/api/v1/namespaces/default/pods/p", pod)
        async with asyncio.timeout(60):
            while await files() != {"must/a": "1", "labels/all": 'x="y"'}:
                await asyncio.sleep(0.02)


async def test_programs_have_the_numbers_of_their_user(tmp_path: Path) -> None:
    script = "id; id -u; id -G; whoami; echo a > /etc/x"
    container = {
        "name": "c",
        "image": "busybox",
        "command": ["/bin/sh", "-c", script],
        "securityContext": {"runAsUser": 65534, "readOnlyRootFilesystem": True},
    }
    async with node(tmp_path) as world:
        world.create(
            "p", container, restartPolicy="Never", securityContext={"fsGroup": 7, "runAsUser": 1}
        )
        assert await output_of(world, "p") == [
            "uid=65534 gid=0(root) groups=0(root),7",
            "65534",
            "0 7",
            "whoami: unknown uid 65534",
            "/bin/sh: can't create /etc/x: Read-only file system",
        ]


@pytest.mark.slow
async def test_a_pod_fails_at_its_deadline(tmp_path: Path) -> None:
    container = {"name": "c", "image": "busybox", "command": ["sleep", "99"]}
    async with node(tmp_path) as world:
        world.create("p", container, activeDeadlineSeconds=1, terminationGracePeriodSeconds=0)
        await world.api.until(lambda: world.status("p").get("reason") == "DeadlineExceeded")
        await world.api.until(lambda: "terminated" in world.container("p")["state"])
        assert world.status("p")["phase"] == "Failed"


async def output_of(world: KubeletHarness, pod: str) -> list[str]:
    await world.api.until(lambda: world.status(pod).get("phase") in ("Failed", "Succeeded"))
    (log,) = world.root.glob(f"var/log/pods/default_{pod}_*/c/0.log")
    return [line.split(" ", 3)[3] for line in log.read_text().splitlines()]
