"""In real time, ``run`` and ``serve`` replace the images of the user's own manifests."""

from __future__ import annotations

import json
import os
import sys
from asyncio.subprocess import DEVNULL
from pathlib import Path
from typing import TYPE_CHECKING, Any

import coverage
import pytest
from aiohttp import web

from podwire import Cluster
from tests.support import denied_files
from tests.support.cluster.joined_programs import skip_without_namespaces
from tests.support.workloads import (
    claim,
    config_map,
    container,
    deployment,
    job,
    secret,
    server,
    service,
)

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
# Appends to each file, and serves what the files then contain.
WRITER = """
import errno, http.server, json, os, sys
def append(path):
    try:
        os.makedirs(os.path.dirname(os.path.abspath(path)), exist_ok=True)
        with open(path, "a") as file:
            file.write("x")
    except OSError as error:
        return errno.errorcode[error.errno]
    return open(path).read()
seen = [append(path) for path in sys.argv[1:]]
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(seen).encode())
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


async def test_a_host_program_has_a_writable_layer_or_a_read_only_root(
    cluster: Cluster, tmp_path: Path
) -> None:
    (project := tmp_path / "project").mkdir()
    (project / "orders").write_text("image ")
    private = [
        "/podwire-state/a",
        *(f"{d}/podwire-test-{os.getpid()}" for d in ("/tmp", "/dev/shm")),
    ]
    argv = [sys.executable, "-c", WRITER, "orders", *private, str(tmp_path / "results")]
    hardened = server(
        "writer",
        volumeMounts=[{"name": "tmp", "mountPath": "/tmp"}],
        securityContext={"readOnlyRootFilesystem": True},
    )
    async with cluster.run(argv, image="writer", allow_programs=["cat"], cwd=project, **QUIET):
        await cluster.apply([deployment("plain", server("writer")), service("plain")])
        await cluster.wait("deployment/plain")
        assert await fetch(cluster, "plain") == ["image x", "x", "x", "x", "x"]
        async with cluster.crash("deployment/plain"):
            pass
        await cluster.wait("deployment/plain")
        assert await fetch(cluster, "plain") == ["image x", "x", "x", "x", "xx"]
        seen = await cluster.exec("deployment/plain", "cat", "orders", *private, check=True)
        assert seen.stdout == "image xxxx"
        manifest = deployment("hardened", hardened, volumes=[{"name": "tmp", "emptyDir": {}}])
        await cluster.apply([manifest, service("hardened")])
        await cluster.wait("deployment/hardened")
        assert await fetch(cluster, "hardened") == ["EROFS", "EROFS", "x", "x", "xxx"]
        mounts = [{"name": "data", "mountPath": "/podwire-data"}]
        moved = server("writer", volumeMounts=mounts, workingDir="/podwire-data/work")
        manifest = deployment("moved", moved, volumes=[{"name": "data", "emptyDir": {}}])
        await cluster.apply([manifest, service("moved")])
        await cluster.wait("deployment/moved")
        assert (await fetch(cluster, "moved"))[0] == "x"
        both = ("orders", "/podwire-data/work/orders")
        assert (await cluster.exec("deployment/moved", "cat", *both, check=True)).stdout == "xx"
    assert (project / "orders").read_text() == "image "
    assert not any(map(os.path.exists, private))


async def test_a_host_program_has_the_ids_and_permissions_of_its_user(
    cluster: Cluster, tmp_path: Path
) -> None:
    expected = {
        "id user4321": "4321:77 True",
        "write /var/log/podwire.log": "EACCES",
        "mkdir /podwire-data": "EACCES",
        "remove /etc/passwd": "EACCES",
        "read /podwire/private/key": "EACCES",
        "read /podwire/key": "EACCES",
        "write /podwire/node/a": "EROFS",
        "write /podwire/node/own/a": "ok",
        "read /podwire/public/key": "ok",
        "write /podwire/scratch/a": "ok",
        "write /podwire-app/a": "ok",
        "write podwire-file": "ok",
        "write /tmp/podwire-file": "ok",
        "write /dev/shm/podwire-file": "ok",
    }
    security, results = {"runAsUser": 4321, "runAsGroup": 77}, tmp_path / "results"
    prepare = "mkdir /podwire/node/own; chown 4321 /podwire/node/own"
    manifest = denied_files.attempting_job("denied", [*expected], results, security, prepare)
    (project := tmp_path / "project").mkdir()
    mode_on_host = os.stat("/var/log").st_mode
    argv = [sys.executable, "-P", denied_files.__file__]
    async with cluster.run(argv, image="denied", cwd=project):
        await cluster.apply([secret("keys", key="k"), manifest])
        await cluster.wait("job/denied")
    assert json.loads(results.read_text()) == expected
    assert os.stat("/var/log").st_mode == mode_on_host


async def test_root_can_give_volumes_to_the_user_of_a_host_program(
    cluster: Cluster, tmp_path: Path
) -> None:
    # With a group, root has a user namespace with one ID, as always in an ordinary user's test.
    directories = {77: "/podwire/scratch/own", 0: "/podwire/node"}
    expected = {f"write {path}/a": "ok" for path in directories.values()} | denied_files.IN_RUN
    security, results = {"runAsUser": 4321, "runAsGroup": 77}, tmp_path / "results"
    manifest = denied_files.attempting_job(
        "given", [*expected], results, security, scratch_at="/var/run", is_read_only=True
    )
    for group, path in directories.items():
        attempts = [f"mkdir {path}", f"give {path}"]
        denied_files.add_root_attempts(manifest, attempts, tmp_path / f"root-{group}", group)
    (project := tmp_path / "project").mkdir()
    argv = [sys.executable, "-P", denied_files.__file__]
    async with cluster.run(argv, image="denied", cwd=project):
        await cluster.apply([secret("keys", key="k"), manifest])
        await cluster.wait("job/given")
    for group in directories:
        assert [*json.loads((tmp_path / f"root-{group}").read_text()).values()] == ["ok", "ok"]
    assert json.loads(results.read_text()) == expected


async def test_coverage_is_measured_under_a_read_only_root(
    cluster: Cluster, tmp_path: Path
) -> None:
    (script := tmp_path / "task.py").write_text("done = True")
    measuring = coverage.Coverage(tmp_path / "data", config_file=False, include=str(script))
    measuring.set_option("run:parallel", True)  # the keeper is measured too
    env = {**os.environ, "COVERAGE_PROCESS_CONFIG": measuring.config.serialize()}
    hardened = container(image="measured", securityContext={"readOnlyRootFilesystem": True})
    async with cluster.run([sys.executable, "task.py"], image="measured", cwd=tmp_path, env=env):
        await cluster.apply(job("measured", hardened))
        await cluster.wait("job/measured")
    measuring.combine()
    assert measuring.get_data().lines(str(script)) == [1]


async def test_chaos_ends_when_a_host_program_listens_again(
    cluster: Cluster, tmp_path: Path
) -> None:
    # It starts slowly the second time, and its pod has no probe.
    script = 'test -e "$1" && sleep 2; touch "$1"; exec "$0" -c "$2"'
    argv = ["sh", "-c", script, sys.executable, str(tmp_path / "started"), WRITER]
    async with cluster.run(argv, image="slow", **QUIET):
        await cluster.apply([deployment("slow", server("slow")), service("slow")])
        await cluster.wait("deployment/slow")
        options: dict[str, Any] = {"faults": "crash", "seed": 1, "max_duration": 1}
        async with cluster.chaos(targets="deployment/slow", **options) as chaos:
            await cluster.until(lambda: chaos.schedule)
        assert await fetch(cluster, "slow") == []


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
