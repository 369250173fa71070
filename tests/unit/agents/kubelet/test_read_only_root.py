"""readOnlyRootFilesystem: programs meet a read-only root, and can write to volumes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from tests.support.cluster.kubelet_world import KubeletHarness, node

if TYPE_CHECKING:
    from pathlib import Path

PROTECTED = {"securityContext": {"readOnlyRootFilesystem": True}}


async def log_of(world: KubeletHarness, pod: str) -> str:
    await world.api.until(lambda: world.status(pod).get("phase") in ("Failed", "Succeeded"))
    (log,) = world.root.glob(f"var/log/pods/default_{pod}_*/c/0.log")
    return log.read_text()


async def test_programs_meet_a_read_only_root(tmp_path: Path) -> None:
    def container(image: str, *command: str, **more: Any) -> dict[str, Any]:
        return {"name": "c", "image": image, "command": list(command), **PROTECTED, **more}

    script = "echo a > /file; echo b > /data/file && cat /data/file; echo c >> /etc/hosts"
    mounts = {
        "volumes": [{"name": "cache", "emptyDir": {}}, {"name": "run", "emptyDir": {}}],
        "restartPolicy": "Never",
    }
    cache = {"name": "cache", "mountPath": "/var/cache/nginx"}
    run = {"name": "run", "mountPath": "/var/run"}
    data = {"name": "cache", "mountPath": "/data"}
    async with node(tmp_path) as world:
        world.create("sh", container("busybox", "sh", "-c", script, volumeMounts=[data]), **mounts)
        world.create("bare", container("nginx"), **mounts)
        world.create("cached", container("nginx", volumeMounts=[cache]), **mounts)
        world.create("whole", container("nginx", volumeMounts=[cache, run]), **mounts)
        world.create("redis", container("redis", "redis-server"), **mounts)
        text = await log_of(world, "sh")
        assert "can't create /file: Read-only file system" in text
        assert text.count("Read-only") == 1
        assert " b\n" in text
        assert (
            'nginx: [emerg] mkdir() "/var/cache/nginx/client_temp" failed '
            "(30: Read-only file system)"
        ) in await log_of(world, "bare")
        assert 'open() "/run/nginx.pid" failed (30: ' in await log_of(world, "cached")
        assert await world.fetch(await world.running("whole")) == 200
        await world.running("redis")
