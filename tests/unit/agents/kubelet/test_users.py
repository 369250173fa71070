"""Security contexts: the identity of a pod's programs, and the metadata of their files."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.support.cluster.kubelet_world import NGINX, node
from tests.unit.agents.kubelet.test_read_only_root import log_of

if TYPE_CHECKING:
    from pathlib import Path


async def test_files_belong_to_the_user_and_the_volume_group(tmp_path: Path) -> None:
    """The walkthrough "Configure a Security Context" of Kubernetes' documentation."""
    script = "id; ps; cd /data; ls -l; echo hello > demo/file; ls -l demo; touch /config/x"
    mounts = [{"name": "v", "mountPath": "/data/demo"}, {"name": "c", "mountPath": "/config"}]
    async with node(tmp_path) as world:
        world.api.put(
            "/api/v1/namespaces/default/configmaps/c",
            {"metadata": {"name": "c", "namespace": "default", "uid": "c1"}, "data": {"k": "v"}},
        )
        world.create(
            "sec",
            {"name": "c", "image": "busybox", "command": ["sh", "-c", script]}
            | {"volumeMounts": mounts},
            securityContext={"runAsUser": 1000, "runAsGroup": 3000, "fsGroup": 2000},
            volumes=[{"name": "v", "emptyDir": {}}, {"name": "c", "configMap": {"name": "c"}}],
            restartPolicy="Never",
        )
        text = await log_of(world, "sec")
        assert "uid=1000 gid=3000 groups=2000,3000\n" in text
        assert "    1 1000      0:00 sh -c" in text
        assert " drwxrwsrwx    2 root     2000          4096 " in text
        assert " -rw-r--r--    1 1000     2000             6 " in text
        assert "touch: /config/x: Read-only file system\n" in text


async def test_an_image_of_root_does_not_run_where_root_may_not(tmp_path: Path) -> None:
    async with node(tmp_path) as world:
        world.create("web", NGINX, securityContext={"runAsNonRoot": True})
        message = await world.api.until(
            lambda: world.container("web").get("state", {}).get("waiting", {}).get("message")
        )
        assert message.startswith(
            'container has runAsNonRoot and image will run as root (pod: "web_default('
        )
        unprivileged = NGINX | {"image": "nginxinc/nginx-unprivileged"}
        world.create("one", unprivileged, securityContext={"runAsNonRoot": True})
        await world.running("one")
