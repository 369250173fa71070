"""``serve(image=…)`` runs a test's code in the containers of the user's own manifests."""

from __future__ import annotations

import asyncio
import errno
import os
import sqlite3
import sys
import tempfile
from contextlib import closing, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
from aiohttp import web

import podwire
from tests.support.workloads import (
    IMAGE,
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
    from collections.abc import Callable

pytestmark = [pytest.mark.slow, pytest.mark.podwire(nodes=2, time="virtual")]


def answering(answer: Callable[[], object]) -> Callable[[], web.Application]:
    async def handle(_: web.Request) -> web.Response:
        return web.json_response(answer())

    def create() -> web.Application:
        app = web.Application()
        app.router.add_get("/", handle)
        return app

    return create


async def ask(cluster: podwire.Cluster, times: int = 1) -> list[Any]:
    answers = []
    async with cluster.session(headers={"Connection": "close"}) as http:
        for _ in range(times):
            async with http.get("http://shop/") as response:
                answers.append(await response.json())
    return answers


async def idle() -> None:
    await asyncio.Event().wait()


def now() -> float:
    return asyncio.get_running_loop().time()


@pytest.mark.parametrize("is_applied_first", [False, True])
async def test_a_deployment_supplies_replicas_variables_and_files(
    podwire_cluster: podwire.Cluster, is_applied_first: bool
) -> None:
    def describe() -> list[object]:
        files = [Path(each).read_text() for each in ("/etc/shop/MODE", "/run/key.txt")]
        return [podwire.current_pod(), os.environ["MODE"], os.environ["KEY"], *files]

    web_container = server(
        envFrom=[{"configMapRef": {"name": "settings"}}],
        env=[{"name": "KEY", "valueFrom": {"secretKeyRef": {"name": "keys", "key": "key"}}}],
        volumeMounts=[
            {"name": "settings", "mountPath": "/etc/shop"},
            {"name": "keys", "mountPath": "/run/key.txt", "subPath": "key"},
        ],
        securityContext={"runAsNonRoot": True, "readOnlyRootFilesystem": True},
    )
    volumes = [
        {"name": "settings", "configMap": {"name": "settings"}},
        {"name": "keys", "secret": {"secretName": "keys"}},
    ]
    shop = deployment("shop", web_container, replicas=3, volumes=volumes, hostname="till")
    manifests = [config_map("settings", MODE="sale"), secret("keys", key="k1"), shop]
    if is_applied_first:
        await podwire_cluster.apply(manifests)
        await asyncio.sleep(60)  # the backoff of the failed pulls grows
    async with podwire_cluster.serve(answering(describe), image="shop"):
        await podwire_cluster.apply([*manifests, service("shop")])
        await podwire_cluster.wait("deployment/shop", timeout=5)
        answers = await ask(podwire_cluster, 30)
    assert len({pod for pod, *_ in answers}) == 3
    assert {(*rest,) for _, *rest in answers} == {("sale", "k1", "sale", "k1")}
    assert "KEY" not in os.environ


async def test_a_rollout_runs_the_code_of_both_tags(podwire_cluster: podwire.Cluster) -> None:
    probe = {"httpGet": {"port": "http"}, "periodSeconds": 1, "initialDelaySeconds": 3}
    fields = {"readinessProbe": probe}
    fields["lifecycle"] = {"preStop": {"exec": {"command": ["/bin/sh", "-c", "sleep 2"]}}}
    seen: list[str] = []
    async with (
        podwire_cluster.serve(answering(lambda: "old"), image="shop"),
        podwire_cluster.serve(answering(lambda: "new"), image="acme/shop:v2"),
    ):
        await podwire_cluster.apply([deployment("shop", server(**fields), replicas=3)])
        await podwire_cluster.apply(service("shop"))
        await podwire_cluster.wait("deployment/shop")
        second = server(IMAGE.replace("v1", "v2"), **fields)
        await podwire_cluster.apply(deployment("shop", second, replicas=3))
        rollout = asyncio.create_task(podwire_cluster.wait("deployment/shop"))
        while not rollout.done():
            seen += await ask(podwire_cluster, 4)
            await asyncio.sleep(0.5)
        await rollout
        assert await ask(podwire_cluster, 10) == ["new"] * 10
    assert "old" in seen[seen.index("new") :]


async def test_the_manifest_decides_on_readiness(podwire_cluster: podwire.Cluster) -> None:
    async def slow_start() -> web.Application:
        await asyncio.sleep(8)
        return answering(lambda: "up")()

    wrong = server(readinessProbe={"httpGet": {"path": "/healthz", "port": 8000}})
    async with podwire_cluster.serve(slow_start, image="shop"):
        began_at = now()
        await podwire_cluster.apply([deployment("shop", server()), service("shop")])
        await podwire_cluster.wait("deployment/shop", "jsonpath={.status.readyReplicas}=1")
        assert now() < began_at + 8  # without a probe, the pod is Ready too early
        await podwire_cluster.wait("deployment/shop")
        assert await ask(podwire_cluster) == ["up"]
        await podwire_cluster.apply(deployment("shop", wrong))
        with pytest.raises(TimeoutError, match="statuscode: 404"):
            await podwire_cluster.wait("deployment/shop")


async def test_containers_of_one_image_get_their_own_programs(
    podwire_cluster: podwire.Cluster,
) -> None:
    events = []

    async def migrate() -> None:
        await asyncio.sleep(1)
        Path("/data/schema").write_text("7")  # noqa: ASYNC240
        events.append("migrated")

    async def work() -> None:
        events.append(f"worker of {os.environ['ROLE']}")
        await idle()

    data = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    shop = deployment(
        "shop",
        server(**data),
        container("worker", args=["work"], env=[{"name": "ROLE", "value": "sidecar"}]),
        initContainers=[container("migrate", command=["migrate"], **data)],
        volumes=[{"name": "data", "emptyDir": {}}],
    )
    other = deployment("mail", container(args=["work"], env=[{"name": "ROLE", "value": "mail"}]))
    schema = answering(Path("/data/schema").read_text)
    async with (
        podwire_cluster.serve(schema, image="shop", container="shop/web"),
        podwire_cluster.serve(migrate, image="shop", container="migrate"),
        podwire_cluster.serve(work, image="shop"),
    ):
        await podwire_cluster.apply([shop, service("shop")])
        await podwire_cluster.wait("deployment/shop")
        await podwire_cluster.apply(other)
        await podwire_cluster.wait("deployment/mail")
        assert await ask(podwire_cluster) == ["7"]
        assert events == ["migrated", "worker of sidecar", "worker of mail"]


async def test_namespace_and_port_select_and_configure_containers(
    podwire_cluster: podwire.Cluster,
) -> None:
    workers = []

    async def work() -> None:
        workers.append(podwire.current_pod())
        await idle()

    team = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "team"}}
    other_port = service("shop")
    other_port["spec"]["ports"][0]["targetPort"] = 9000
    async with (
        podwire_cluster.serve(answering(lambda: "web"), image="shop", port=9000),
        podwire_cluster.serve(work, image="shop", namespace="team", port=0),
    ):
        await podwire_cluster.apply([team, deployment("shop", server()), other_port])
        await podwire_cluster.apply(deployment("mail", server()), namespace="team")
        await podwire_cluster.wait("deployment/shop")
        await podwire_cluster.wait("deployment/mail", namespace="team")
        assert await ask(podwire_cluster) == ["web"]
    assert [name.partition("-")[0] for name in workers] == ["mail"]


async def test_a_job_ends_with_its_program(podwire_cluster: podwire.Cluster) -> None:
    def migrate() -> None:
        if os.environ.get("BROKEN"):
            raise KeyError("orders")

    async with podwire_cluster.serve(migrate, image="shop", may_fail=KeyError):
        await podwire_cluster.apply(job("good", server()))
        await podwire_cluster.wait("job/good")
        await podwire_cluster.apply(job("bad", server(env=[{"name": "BROKEN", "value": "1"}])))
        with pytest.raises(podwire.PodwireError, match="it has failed"):
            await podwire_cluster.wait("job/bad")


@pytest.mark.parametrize(("volume", "kept"), [("emptyDir", [2, 1]), ("claim", [2, 3])])
async def test_state_is_as_durable_as_its_volume(
    podwire_cluster: podwire.Cluster, volume: str, kept: list[int]
) -> None:
    def count() -> int:
        os.makedirs("/var/lib/shop", exist_ok=True)
        with closing(sqlite3.connect("/var/lib/shop/orders.db")) as database, database:
            database.execute("CREATE TABLE IF NOT EXISTS orders (id)")
            database.execute("INSERT INTO orders VALUES (1)")
            return int(database.execute("SELECT count(*) FROM orders").fetchone()[0])

    source = {"persistentVolumeClaim": {"claimName": "data"}} if volume == "claim" else {volume: {}}
    mounted = server(volumeMounts=[{"name": "data", "mountPath": "/var/lib/shop"}])
    shop = deployment("shop", mounted, volumes=[{"name": "data", **source}])
    async with podwire_cluster.serve(answering(count), image="shop"):
        await podwire_cluster.apply([claim("data"), shop, service("shop")])
        await podwire_cluster.wait("deployment/shop")
        assert await ask(podwire_cluster) == [1]
        async with podwire_cluster.crash("deployment/shop"):
            pass
        await podwire_cluster.wait("deployment/shop")
        found = await ask(podwire_cluster)
        shop["spec"]["template"]["metadata"]["annotations"] = {"restart": "1"}
        await podwire_cluster.apply(shop)
        await podwire_cluster.wait("deployment/shop")
        assert [*found, *await ask(podwire_cluster)] == kept
    assert not os.path.exists("/var/lib/shop")  # noqa: ASYNC240


async def test_relative_paths_begin_at_a_working_directory_in_a_volume(
    podwire_cluster: podwire.Cluster,
) -> None:
    def count() -> str:
        Path("state").mkdir(exist_ok=True)
        Path("state/alive").touch()
        with Path("state/alive").open("a") as file:
            file.write("x")
        return Path("/podwire-data/work/state/alive").read_text()

    mounts = [{"name": "data", "mountPath": "/podwire-data"}]
    mounted = server(volumeMounts=mounts, workingDir="/podwire-data/work")
    shop = deployment("shop", mounted, volumes=[{"name": "data", "emptyDir": {}}])
    async with podwire_cluster.serve(answering(count), image="shop"):
        await podwire_cluster.apply([shop, service("shop")])
        await podwire_cluster.wait("deployment/shop")
        assert await ask(podwire_cluster) == ["x"]
        async with podwire_cluster.crash("deployment/shop"):
            pass
        await podwire_cluster.wait("deployment/shop")
        assert await ask(podwire_cluster) == ["xx"]


async def test_sqlite_opens_no_further_file_on_the_host(
    podwire_cluster: podwire.Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def copy() -> None:
        with closing(sqlite3.connect("orders.db")) as database:
            database.executescript("ATTACH ':memory:' AS scratch; VACUUM")
            for statement in ("ATTACH ? AS other", "VACUUM main INTO ?"):
                with pytest.raises(podwire.UsageError, match="ATTACH or VACUUM INTO"):
                    database.execute(statement, ["copy.db"])

    monkeypatch.chdir(tmp_path)
    async with podwire_cluster.serve(copy, image="shop", may_fail=podwire.UsageError):
        await podwire_cluster.apply(job("copy", container()))
        await podwire_cluster.wait("job/copy")
    assert os.listdir(tmp_path) == []


async def test_volumes_follow_their_source_and_reject_what_would_reach_the_host(
    podwire_cluster: podwire.Cluster,
) -> None:
    def attempt() -> list[object]:
        with pytest.raises(OSError, match="/etc/shop/mode") as written:
            Path("/etc/shop/mode").write_text("mine")
        with pytest.raises(podwire.UsageError, match=r"os.listdir\(\) on /etc/shop.*run"):
            os.listdir("/etc/shop")
        return [written.value.errno, Path("/etc/shop/mode").read_text()]

    mounted = server(volumeMounts=[{"name": "settings", "mountPath": "/etc/shop"}])
    shop = deployment("shop", mounted, volumes=[{"name": "settings", "configMap": {"name": "c"}}])
    async with podwire_cluster.serve(answering(attempt), image="shop", may_fail=podwire.UsageError):
        await podwire_cluster.apply([config_map("c", mode="a"), shop, service("shop")])
        await podwire_cluster.wait("deployment/shop")
        assert await ask(podwire_cluster) == [[errno.EROFS, "a"]]
        await podwire_cluster.apply(config_map("c", mode="b"))
        await asyncio.sleep(90)  # a kubelet reads the sources of volumes once a minute
        assert await ask(podwire_cluster) == [[errno.EROFS, "b"]]


@pytest.mark.parametrize("has_tmp_volume", [False, True])
async def test_files_outside_volumes_belong_to_one_run_of_a_container(
    podwire_cluster: podwire.Cluster,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    has_tmp_volume: bool,
) -> None:
    (project := tmp_path / "project").mkdir()
    (project / "orders").write_text("image ")
    monkeypatch.chdir(project)
    in_tmp = Path("/tmp", f"podwire-test-{os.getpid()}")

    def count() -> list[object]:
        Path("/var/lib/podwire-shop/a").mkdir(parents=True, exist_ok=True)
        files = [Path("orders"), Path("/var/lib/podwire-shop/a/b"), in_tmp, tmp_path / "results"]
        for path in files:
            with path.open("a") as file:
                file.write("x")
        with closing(sqlite3.connect("orders.db")) as database, database:
            database.execute("CREATE TABLE IF NOT EXISTS orders (id)")
            rows = database.execute("INSERT INTO orders VALUES (1)").lastrowid
        with tempfile.TemporaryDirectory() as directory, tempfile.NamedTemporaryFile() as scratch:
            os.link(scratch.name, Path(directory, "link"))
        with tempfile.TemporaryFile() as unnamed:
            os.truncate(unnamed.fileno(), 1)
        Path("lock").touch(exist_ok=False)
        Path("lock").unlink(missing_ok=True)
        return [rows, *(path.read_text() for path in files[:3])]

    mounted = server(volumeMounts=[{"name": "tmp", "mountPath": "/tmp"}] * has_tmp_volume)
    shop = deployment("shop", mounted, volumes=[{"name": "tmp", "emptyDir": {}}])
    async with podwire_cluster.serve(answering(count), image="shop"):
        await podwire_cluster.apply([shop, service("shop")])
        await podwire_cluster.wait("deployment/shop")
        assert (await ask(podwire_cluster, 2))[1] == [2, "image xx", "xx", "xx"]
        async with podwire_cluster.crash("deployment/shop"):
            pass
        await podwire_cluster.wait("deployment/shop")
        assert await ask(podwire_cluster) == [[1, "image x", "x", "xxx" if has_tmp_volume else "x"]]
    assert (os.listdir(project), (project / "orders").read_text()) == (["orders"], "image ")
    assert not any(map(os.path.exists, [in_tmp, "/var/lib/podwire-shop"]))
    assert (tmp_path / "results").read_text() == "xxx"


async def test_a_change_that_cannot_reach_the_layer_fails_the_test(
    podwire_cluster: podwire.Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def save() -> None:
        Path("orders.new").write_text("new")
        for attempt in (os.listdir, lambda: os.remove("orders"), lambda: os.mkdir("a")):
            with pytest.raises(podwire.UsageError):
                attempt()
        with suppress(podwire.UsageError):
            os.replace("orders.new", "orders")

    (tmp_path / "orders").write_text("image")
    monkeypatch.chdir(tmp_path)
    with pytest.raises(Exception, match=r"os.rename\(\) on .*orders.new.*writable layer.*run\(\)"):  # noqa: PT012
        async with podwire_cluster.serve(save, image="shop"):
            await podwire_cluster.apply(job("save", container()))
            await podwire_cluster.wait("job/save")
    assert os.listdir(tmp_path) == ["orders"]


@pytest.mark.parametrize("has_tmp_volume", [False, True])
async def test_a_read_only_root_rejects_writes_outside_volumes(
    podwire_cluster: podwire.Cluster,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    has_tmp_volume: bool,
) -> None:
    (project := tmp_path / "project").mkdir()
    (project / "podwire_lazy_module.py").write_text("")
    monkeypatch.chdir(project)
    monkeypatch.syspath_prepend(project)
    monkeypatch.setattr("sys.dont_write_bytecode", False)
    monkeypatch.setattr("sys.pycache_prefix", None)

    def error_of(attempt: Callable[[], object]) -> int | None:
        try:
            attempt()
        except OSError as error:
            return error.errno
        return None

    def attempt() -> list[int | None]:
        __import__("podwire_lazy_module")
        Path(os.devnull).write_text("x")
        Path("/etc/resolv.conf").read_text()
        (tmp_path / "results").write_text("x")
        with pytest.raises(sqlite3.OperationalError, match="unable to open"):
            sqlite3.connect("orders.db")
        return [
            error_of(lambda: Path("orders").write_text("x")),
            error_of(lambda: os.makedirs("cache", exist_ok=True)),
            error_of(lambda: os.remove("podwire_lazy_module.py")),
            error_of(lambda: tempfile.NamedTemporaryFile().close()),
            error_of(lambda: tempfile.TemporaryDirectory().cleanup()),
        ]

    mounted = server(
        volumeMounts=[{"name": "tmp", "mountPath": "/tmp"}] * has_tmp_volume,
        securityContext={"readOnlyRootFilesystem": True},
    )
    shop = deployment("shop", mounted, volumes=[{"name": "tmp", "emptyDir": {}}])
    async with podwire_cluster.serve(answering(attempt), image="shop"):
        await podwire_cluster.apply([shop, service("shop")])
        await podwire_cluster.wait("deployment/shop")
        temporary = None if has_tmp_volume else errno.EROFS
        assert await ask(podwire_cluster) == [[errno.EROFS] * 3 + [temporary] * 2]
    del sys.modules["podwire_lazy_module"]
    assert sorted(os.listdir(project)) == ["__pycache__", "podwire_lazy_module.py"]


async def test_a_built_in_image_returns_after_the_block(podwire_cluster: podwire.Cluster) -> None:
    nginx = container(image="nginx", ports=[{"name": "http", "containerPort": 80}])
    await podwire_cluster.apply([deployment("shop", nginx), service("shop")])
    await podwire_cluster.wait("deployment/shop")
    for answer in ("first", "second"):
        async with podwire_cluster.serve(answering(lambda text=answer: text), image="nginx"):
            await podwire_cluster.wait("deployment/shop")
            assert await ask(podwire_cluster) == [answer]
    await podwire_cluster.until(
        lambda: podwire_cluster.logs("deployment/shop"), lambda log: "start worker" in log
    )
    await podwire_cluster.wait("service/shop", "served")
    async with podwire_cluster.session() as http, http.get("http://shop/") as response:
        assert "Welcome to nginx" in await response.text()


async def test_the_code_returns_with_its_node(podwire_cluster: podwire.Cluster) -> None:
    starts: list[float] = []

    def create() -> web.Application:
        starts.append(now())
        return answering(lambda: len(starts))()

    async with podwire_cluster.serve(create, image="shop"):
        await podwire_cluster.apply([deployment("shop", server(), nodeName="node-1")])
        await podwire_cluster.apply(service("shop"))
        await podwire_cluster.wait("deployment/shop")
        async with podwire_cluster.crash("node-1"):
            pass
        await podwire_cluster.wait("deployment/shop")
        assert await ask(podwire_cluster) == [2]


async def test_different_commands_need_a_container(podwire_cluster: podwire.Cluster) -> None:
    manifests = [deployment("shop", server()), deployment("mail", container(args=["work"]))]
    began_at = now()
    with pytest.raises(podwire.UsageError, match=r"container=.*\n.*mail/web: work\n.*shop/web"):  # noqa: PT012
        async with podwire_cluster.serve(idle, image="shop"):
            await podwire_cluster.apply(manifests)
            await podwire_cluster.wait("deployment/shop")
            await podwire_cluster.wait("deployment/mail")
    assert now() < began_at + 5


@pytest.mark.parametrize(
    ("program", "spec", "message"),
    [("no_such_module:app", server(), "no_such_module"), (answering(int), container(), "no port")],
)
async def test_a_mistake_in_the_arguments_ends_the_wait(
    podwire_cluster: podwire.Cluster, program: Any, spec: dict[str, Any], message: str
) -> None:
    probed = {**spec, "readinessProbe": {"tcpSocket": {"port": 8000}}}
    began_at = now()
    with pytest.raises(podwire.UsageError, match=message):  # noqa: PT012
        async with podwire_cluster.serve(program, image="shop"):
            await podwire_cluster.apply(deployment("shop", probed))
            await podwire_cluster.wait("deployment/shop")
    assert now() < began_at + 5


async def test_a_probe_with_a_command_of_the_image_names_the_limit(
    podwire_cluster: podwire.Cluster,
) -> None:
    probe = {"exec": {"command": ["python", "-c", "pass"]}}
    async with podwire_cluster.serve(idle, image="shop"):
        await podwire_cluster.apply(deployment("shop", container(readinessProbe=probe)))
        with pytest.raises(TimeoutError, match="only built-in commands"):
            await podwire_cluster.wait("deployment/shop", timeout=5)


async def test_a_missing_image_and_unused_code_fail_with_their_names(
    podwire_cluster: podwire.Cluster,
) -> None:
    with pytest.raises(podwire.UsageError, match=f"(?s)no pod.*'shpo'.*shop/web: {IMAGE}"):  # noqa: PT012
        async with podwire_cluster.serve(idle, image="shpo"):
            await podwire_cluster.apply([deployment("shop", server()), service("shop")])
            for name, condition in (("deployment/shop", "ready"), ("service/shop", "served")):
                began_at = now()
                with pytest.raises(TimeoutError, match=f"{IMAGE} of container shop/web.*'shpo'"):
                    await podwire_cluster.wait(name, condition)
                assert now() < began_at + 2


async def test_a_missing_image_of_an_earlier_revision_fails_no_wait(
    podwire_cluster: podwire.Cluster,
) -> None:
    await podwire_cluster.apply(deployment("shop", server()))
    with pytest.raises(TimeoutError, match="will never be ready"):
        await podwire_cluster.wait("deployment/shop")
    probe = {"tcpSocket": {"port": 80}, "initialDelaySeconds": 5}
    await podwire_cluster.apply(deployment("shop", server("nginx", readinessProbe=probe)))
    assert (await podwire_cluster.wait("deployment/shop"))["status"]["readyReplicas"] == 1


async def test_arguments_are_checked(podwire_cluster: podwire.Cluster) -> None:
    wrong: list[tuple[dict[str, Any], str]] = [
        ({}, "pass name=.*or image="),
        ({"name": "a", "container": "b"}, "container= needs image="),
        ({"image": "shop", "name": "a", "replicas": 2}, "remove name=, replicas="),
        ({"image": "Shop Web"}, "is no image name"),
        ({"image": "shop", "port": "80"}, "port must be"),
    ]
    for arguments, message in wrong:
        with pytest.raises(podwire.UsageError, match=message):
            async with podwire_cluster.serve(idle, **arguments):
                pass
    with pytest.raises(podwire.UsageError, match="the same containers"):
        async with (
            podwire_cluster.serve(idle, image="shop"),
            podwire_cluster.serve(idle, image="example.com/shop"),
        ):
            pass
