"""In real time, ``run`` and ``serve`` replace the images of the user's own manifests."""

from __future__ import annotations

import json
import os
import sys
from asyncio.subprocess import DEVNULL
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
from aiohttp import web

from podwire import Cluster
from tests.support.cluster.joined_programs import skip_without_namespaces
from tests.support.workloads import claim, config_map, container, deployment, job, server, service

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e
QUIET: dict[str, Any] = {"stdout": DEVNULL, "stderr": DEVNULL}
# Appends each start and each SIGTERM to its volume, and serves what it sees.
SERVER = """
import http.server, json, os, signal, sys
def note(text):
    with open("/podwire-data/notes", "a") as file:
        file.write(text + " ")
def stop(*_):
    note("term")
    os._exit(0)
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        settings = "/etc/podwire-shop"
        seen = [os.environ["MODE"], os.listdir(settings), os.access(settings, os.W_OK)]
        self.wfile.write(json.dumps([*seen, open("/podwire-data/notes").read().split()]).encode())
signal.signal(signal.SIGTERM, stop)
note(sys.argv[1])
http.server.HTTPServer(("", 8000), Handler).serve_forever()
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    skip_without_namespaces()
    started = Cluster(nodes=1).start()
    yield started
    started.stop()


async def fetch(cluster: Cluster, name: str) -> Any:
    async with cluster.session() as http, http.get(f"http://{name}/") as response:
        return json.loads(await response.read())


async def test_host_programs_follow_a_deployment(cluster: Cluster) -> None:
    def shop(tag: str) -> dict[str, Any]:
        mounts = {"data": "/podwire-data", "settings": "/etc/podwire-shop", "tmp": "/tmp"}
        web_container = server(
            f"shop:{tag}",
            env=[{"name": "MODE", "value": tag}],
            volumeMounts=[{"name": name, "mountPath": path} for name, path in mounts.items()],
            readinessProbe={
                "exec": {"command": ["sh", "-c", 'exec /usr/bin/stat "/podwire-data/notes"']},
                "periodSeconds": 1,
                "timeoutSeconds": 10,
            },
        )
        volumes = [
            {"name": "data", "persistentVolumeClaim": {"claimName": "data"}},
            {"name": "settings", "configMap": {"name": "settings"}},
            {"name": "tmp", "emptyDir": {}},
        ]
        manifest = deployment("shop", web_container, volumes=volumes)
        manifest["spec"]["strategy"] = {"type": "Recreate"}
        return manifest

    options = {"allow_programs": ["stat"], **QUIET}
    async with (
        cluster.run([sys.executable, "-c", SERVER, "old"], image="shop:v1", **options),
        cluster.run([sys.executable, "-c", SERVER, "new"], image="shop:v2", **options),
    ):
        await cluster.apply([claim("data"), config_map("settings", a="1"), service("shop")])
        await cluster.apply(shop("v1"))
        await cluster.wait("deployment/shop")
        assert await fetch(cluster, "shop") == ["v1", ["a"], False, ["old"]]
        async with cluster.crash("deployment/shop"):
            pass
        await cluster.wait("deployment/shop")
        await cluster.apply(shop("v2"))
        await cluster.wait("deployment/shop")
        assert await fetch(cluster, "shop") == ["v2", ["a"], False, ["old", "old", "term", "new"]]
        on_host = await cluster.exec("deployment/shop", "stat", "--version", check=True)
        assert "coreutils" in on_host.stdout
    assert not os.path.exists("/podwire-data")  # noqa: ASYNC240


async def test_the_exit_of_a_host_program_ends_its_job(cluster: Cluster) -> None:
    def exiting(name: str, code: int) -> dict[str, Any]:
        return job(name, container(image="task", env=[{"name": "CODE", "value": str(code)}]))

    with pytest.raises(AssertionError, match=r"bad-\w+ exited with code 3"):  # noqa: PT012
        async with cluster.run(["sh", "-c", "echo done; exit $CODE"], image="task", **QUIET):
            await cluster.apply([exiting("good", 0), exiting("bad", 3)])
            await cluster.wait("job/good")
            assert await cluster.logs("job/good") == "done\n"
            await cluster.wait("job/bad", "condition=Failed")


async def test_served_code_shares_a_pod_with_other_containers(cluster: Cluster) -> None:
    async def handle(_: web.Request) -> web.Response:
        return web.json_response([os.environ["MODE"], Path("/podwire-data/seed").read_text()])  # noqa: ASYNC240

    def create() -> web.Application:
        app = web.Application()
        app.router.add_get("/", handle)
        return app

    data = {"volumeMounts": [{"name": "data", "mountPath": "/podwire-data"}]}
    seed = container(
        "seed", "busybox", command=["sh", "-c", "printf 7 >/podwire-data/seed"], **data
    )
    manifest = deployment(
        "till",
        container("proxy", "nginx"),
        server("till", env=[{"name": "MODE", "value": "real"}], **data),
        initContainers=[seed],
        volumes=[{"name": "data", "emptyDir": {}}],
    )
    await cluster.apply([manifest, service("till")])
    with pytest.raises(
        TimeoutError, match=r"will never be ready.*the image till of container till/web"
    ):
        await cluster.wait("deployment/till")
    async with cluster.serve(create, image="till"):
        await cluster.wait("deployment/till")
        assert await fetch(cluster, "till") == ["real", "7"]


@pytest.mark.filterwarnings("ignore:.*shareProcessNamespace is not emulated")
@pytest.mark.parametrize(
    ("name", "setup", "shares", "code"),
    [
        ("unhandled", "", False, 137),
        ("shared", "", True, 143),
        (
            "waiting",
            "signal.pthread_sigmask(signal.SIG_BLOCK, [15]); rest = signal.sigwait",
            False,
            0,
        ),
    ],
    ids=["no-handler", "shared-namespace", "sigwait"],
)
async def test_a_host_program_gets_sigterm_as_process_1(
    cluster: Cluster, name: str, setup: str, shares: bool, code: int
) -> None:
    script = f"import signal\nrest = lambda _: signal.pause()\n{setup}\nprint('up')\nrest([15])"
    spec = {
        "containers": [container(image=name)],
        "restartPolicy": "Never",
        "shareProcessNamespace": shares,
        "terminationGracePeriodSeconds": 2 if code == 137 else 60,
    }
    # The finalizer keeps the exit code readable.
    metadata = {"name": name, "finalizers": ["example.com/keep"]}

    def exit_of(pod: dict[str, Any]) -> Any:
        return pod["status"]["containerStatuses"][0]["state"].get("terminated")

    async with cluster.run([sys.executable, "-uc", script], image=name, **QUIET):
        await cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
        await cluster.wait(f"pod/{name}")
        await cluster.until(lambda: cluster.logs(name), timeout=60)
        await cluster.delete(f"pod/{name}")
        pod = await cluster.until(lambda: cluster.get(f"pod/{name}"), exit_of, timeout=60)
    assert exit_of(pod)["exitCode"] == code
