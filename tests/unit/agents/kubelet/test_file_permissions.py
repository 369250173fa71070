"""Modes and owners restrict a container's programs as they do in Kubernetes."""

from __future__ import annotations

import base64
import re
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.cluster.kubelet_world import KubeletHarness, node
from tests.unit.agents.kubelet.test_read_only_root import log_of

if TYPE_CHECKING:
    from pathlib import Path

USER = {"runAsUser": 1000}
EMPTY = {"emptyDir": {}}
SECRET = {"secret": {"secretName": "s", "defaultMode": 0o400}}
ITEM = {"secret": {"secretName": "s", "items": [{"key": "k", "path": "k", "mode": 0o400}]}}
SCRIPT = {"configMap": {"name": "c"}}
NO_CAPABILITIES = {"capabilities": {"drop": ["ALL"]}}
NGINX_IN_TMP = (
    "pid /tmp/pid; events {} http { server { listen 80; root /usr/share/nginx/html; }"
    + "".join(
        f"{name}_temp_path /tmp/{name};"
        for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    )
    + "}"
)


def start(
    world: KubeletHarness,
    name: str,
    container: dict[str, Any],
    security: dict[str, Any],
    volumes: dict[str, dict[str, Any]],
) -> None:
    """Create a pod; ``volumes`` are by mount path."""
    for kind, key, data in (
        ("secrets", "s", {"k": base64.b64encode(b"hidden").decode()}),
        ("configmaps", "c", {"run": "#!/bin/sh\necho ran\n", "nginx.conf": NGINX_IN_TMP}),
    ):
        metadata = {"name": key, "namespace": "default", "uid": key}
        world.api.put(
            f"/api/v1/namespaces/default/{kind}/{key}", {"metadata": metadata, "data": data}
        )
    mounts = [{"name": f"v{at}", "mountPath": path} for at, path in enumerate(volumes)]
    world.create(
        name,
        {"name": "c", "image": "busybox", "volumeMounts": mounts} | container,
        securityContext=security,
        volumes=[{"name": f"v{at}"} | each for at, each in enumerate(volumes.values())],
        restartPolicy="Never",
    )


@pytest.mark.parametrize(
    ("security", "volume", "script", "outcome"),
    [
        (USER, SECRET, "cat /v/k", "Permission denied"),
        (USER, ITEM, "cat /v/k", "Permission denied"),
        (USER | {"fsGroup": 5}, SECRET, "stat -c %a:%g /v/k; cat /v/k", "440:5\n.*hidden"),
        (USER | {"fsGroup": 5}, ITEM, "cat /v/k", "hidden"),
        ({}, SECRET, "cat /v/k", "hidden"),
        (USER, EMPTY, "echo > /etc/new", "Permission denied"),
        (USER, EMPTY, "echo >> /etc/hosts", "Permission denied"),
        (USER, EMPTY, "ls /root", "Permission denied"),
        (USER, EMPTY, "sudo touch /etc/new || su -c 'touch /etc/new'", "may not become root"),
        (USER, EMPTY, "touch /v/a /tmp/a /dev/termination-log && echo written", "written"),
        (USER, {"hostPath": {"path": "/new"}}, "touch /v/a", "Permission denied"),
        (USER, EMPTY, "umask 277; echo a | tee /v/a > /v/b; sh -c 'stat -c %a /v/*'", "400\n.*400"),
        ({}, SCRIPT, "/v/run; echo $?", "Permission denied\n.*126"),
        ({}, {"configMap": {"name": "c", "defaultMode": 0o555}}, "/v/run", "ran"),
    ],
)
async def test_a_shell_has_the_permissions_of_its_user(
    tmp_path: Path, security: dict[str, Any], volume: dict[str, Any], script: str, outcome: str
) -> None:
    async with node(tmp_path) as world:
        command = ["sh", "-c", f"exec 2>&1; {script}"]
        container = {"command": command, "terminationMessagePath": "/dev/termination-log"}
        start(world, "p", container, security, {"/v": volume})
        assert re.search(outcome, await log_of(world, "p"))


async def test_root_without_capabilities_is_bound_by_modes(tmp_path: Path) -> None:
    script = "cd /tmp; echo a > f; chown 1 f; chmod 0 f; cat f"
    async with node(tmp_path) as world:
        container = {"command": ["sh", "-c", script], "securityContext": NO_CAPABILITIES}
        start(world, "p", container, {}, {})
        text = await log_of(world, "p")
        assert "chown: f: Operation not permitted" in text
        assert "Permission denied" in text


async def test_the_user_of_an_image_applies(tmp_path: Path) -> None:
    container = {"command": ["sh", "-c", "id; touch ~/a && touch /etc/a && echo written"]}
    async with node(tmp_path) as world:
        start(world, "user", container | {"image": "curlimages/curl"}, {}, {})
        start(world, "root", container | {"image": "appropriate/curl"}, {}, {})
        text = await log_of(world, "user")
        assert "uid=100(curl_user) gid=101(curl_group)" in text
        assert "touch: /etc/a: Permission denied" in text
        assert "written" in await log_of(world, "root")


async def test_a_container_whose_script_is_not_executable_does_not_start(tmp_path: Path) -> None:
    async with node(tmp_path) as world:
        start(world, "p", {"command": ["/v/run"]}, {}, {"/v": SCRIPT})
        ended = await world.api.until(
            lambda: world.container("p").get("state", {}).get("terminated")
        )
        assert (ended["reason"], ended["exitCode"]) == ("StartError", 128)
        assert 'exec: "/v/run": permission denied' in ended["message"]


async def test_httpd_runs_as_a_user_only_if_it_may_write_its_pid_file(tmp_path: Path) -> None:
    async with node(tmp_path) as world:
        start(world, "stock", {"image": "httpd"}, USER, {})
        start(world, "volume", {"image": "httpd"}, USER, {"/usr/local/apache2/logs": EMPTY})
        assert "(13)Permission denied: AH00099: could not create" in await log_of(world, "stock")
        assert await world.fetch(await world.running("volume")) == 200


async def test_the_workers_of_nginx_are_not_root(tmp_path: Path) -> None:
    def page(mode: int) -> dict[str, dict[str, Any]]:
        items = [{"key": "k", "path": "index.html", "mode": mode}]
        return {"/usr/share/nginx/html": {"secret": {"secretName": "s", "items": items}}}

    nginx = {"image": "nginx"}
    configured = nginx | {"command": ["nginx", "-c", "/v/nginx.conf", "-g", "daemon off;"]}
    async with node(tmp_path) as world:
        start(world, "open", nginx, {}, page(0o444))
        start(world, "closed", nginx, {}, page(0o400))
        start(world, "configured", configured, {}, page(0o400) | {"/v": SCRIPT})
        start(world, "dropped", nginx | {"securityContext": NO_CAPABILITIES}, {}, {})
        for name, status in (("open", 200), ("closed", 403), ("configured", 403)):
            assert await world.fetch(await world.running(name)) == status
        failure = 'chown("/var/cache/nginx/client_temp", 101) failed (1: '
        assert failure in await log_of(world, "dropped")


async def test_nginx_runs_as_a_user_only_if_it_may_write_its_files(tmp_path: Path) -> None:
    nginx = {"image": "nginx"}
    own_paths = nginx | {"command": ["nginx", "-c", "/v/nginx.conf", "-g", "daemon off;"]}
    async with node(tmp_path) as world:
        start(world, "stock", nginx, USER, {})
        start(world, "cache", nginx, USER, {"/var/cache/nginx": EMPTY})
        start(world, "volumes", nginx, USER, {"/var/cache/nginx": EMPTY, "/var/run": EMPTY})
        start(world, "paths", own_paths, USER, {"/v": SCRIPT})
        assert (
            'nginx: [emerg] mkdir() "/var/cache/nginx/client_temp" failed (13: Permission denied)'
        ) in await log_of(world, "stock")
        assert 'open() "/run/nginx.pid" failed (13: ' in await log_of(world, "cache")
        assert await world.fetch(await world.running("volumes")) == 200
        assert await world.fetch(await world.running("paths")) == 200
