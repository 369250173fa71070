"""``Cluster.attach`` and ``--podwire-attach``, beside a user who has applied hello.yaml."""

from __future__ import annotations

import asyncio
import contextlib
import json
import linecache
import os
import re
import signal
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
from aiohttp import web

import podwire
from podwire import ApiError, Cluster, SyncCluster, UsageError
from podwire.cluster.client.status import fetch_status
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.rest import RestClient
from podwire.testing.attached.leftovers import describe_leftovers
from podwire.testing.objects import Objects
from tests.support import builders, workloads
from tests.support.claims import pod_with_claims
from tests.support.guide_sections import assert_shown, listing
from tests.support.harness import Podwire, wait_for
from tests.support.inner_pytest import run_plain_pytest
from tests.support.loopback import OWN_PREFIX
from tests.support.terminals import Terminals, etcd_flags, is_up, name_with_free_block
from tests.support.upstream import restarts_api_server, server_directory

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e

HELLO = Path(__file__).parents[3] / "examples/hello.yaml"
KINDS = ("pods", "services", "configmaps", "deployments", "replicasets", "namespaces")
KILLED = """
import asyncio, os, signal, sys
from aiohttp import web
import podwire

async def main():
    async with (
        podwire.Cluster.attach(sys.argv[1]) as cluster,
        cluster.serve(web.Application, name="shop", port=80, kind="Deployment"),
    ):
        await cluster.exec("node-0", "kubectl", "label", "service/web", "edited=yes")
        async with (
            cluster.sysctl("node-0", "net.netfilter.nf_conntrack_max", 4321),
            cluster.impair("node-0", "node-1", delay="1ms"),
            cluster.cut("client", "web"),
            cluster.slow("node-1", delay=0.01),
            cluster.hang("etcd"),
        ):
            os.kill(os.getpid(), signal.SIGKILL)

asyncio.run(main())
"""
KILLED_WITH_OBJECTS = """
import os, signal, sys
from pathlib import Path
import podwire

with podwire.SyncCluster.attach(sys.argv[1]) as cluster:
    cluster.apply(Path(sys.argv[2]))
    cluster.wait("pod/writer")
    cluster.exec("node-0", "kubectl", "label", "configmap/unused", "by=test")
    cluster.exec("node-0", "kubectl", "cordon", "node-1")
    with cluster.sysctl("node-0", "net.netfilter.nf_conntrack_max", 4321):
        os.kill(os.getpid(), signal.SIGKILL)
"""
# Runs the guide's long-running service, which gets SIGTERM when its application has been created.
STOPPED_SERVICE = """
import contextvars, os
from aiohttp import web

outside_the_pod = contextvars.copy_context()

def create_app():
    outside_the_pod.run(os.kill, os.getpid(), signal.SIGTERM)
    return web.Application()

asyncio.run(main(create_app))
"""
SUITE = """
import pytest

NEW = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "of-a-test"}}

@pytest.mark.asyncio
@pytest.mark.podwire(nodes=2, network="flannel")
async def test_matching(podwire_cluster):
    await podwire_cluster.get("pod/web")
    await podwire_cluster.apply(NEW)

async def test_shared(podwire_shared):
    await podwire_shared.get("pod/web")
    with pytest.raises(Exception, match="not found"):
        await podwire_shared.get("configmap/of-a-test")

async def test_failing(podwire_cluster):
    async with podwire_cluster.impair("node-0", delay="1ms"):
        assert False

@pytest.mark.podwire(nodes=1, dns=False)
def test_other_size(podwire_cluster):
    assert len(podwire_cluster.nodes) == 1

@pytest.mark.podwire(time="virtual", nodes=1, dns=False, explore=300)
async def test_search(podwire_cluster):
    assert len(podwire_cluster.nodes) == 1
"""


class User(Podwire):
    """The person who has started the cluster."""

    terminals: Terminals | None = None

    def start_in_terminals(self) -> None:
        self.terminals = Terminals(self)
        self.etcd = f"http://{OWN_PREFIX}.0.83:2379"
        self.terminals.role("etcd", "etcd", *etcd_flags(self.home / "etcd-data", self.etcd))
        options = ("--cluster", self.name, "--etcd-endpoints", self.etcd)
        self.terminals.role("controlplane", "controlplane", *options)
        self.add_node("node-0")
        self.add_node("node-1")
        wait_for("the components", lambda: is_up(self))

    def add_node(self, name: str) -> None:
        if self.terminals is None:
            self.run([sys.executable, "-m", "podwire", "nodes", "add", "--name", self.name, name])
        else:
            options = ("--cluster", self.name, "--etcd-endpoints", self.etcd)
            self.terminals.role(name, "node", "--name", name, *options)

    def objects(self) -> dict[str, Any]:
        return {
            f"{kind}/{obj['metadata']['name']}": (
                obj["metadata"]["uid"],
                obj["metadata"].get("labels"),
                obj.get("spec") or obj.get("data"),
            )
            for kind in KINDS
            for obj in self.get(kind)["items"]
        }

    def guide_commands(self) -> list[list[str]]:
        """Return the arguments of the guide's ``podwire up`` and ``pytest``, for this cluster."""
        commands = listing("sh", "attached-tests").replace("demo", self.name)
        return [line.split()[1:] for line in commands.splitlines()]

    def pytest(self, directory: Path, *options: str) -> str:
        return run_plain_pytest(directory, {}, *options, PODWIRE_HOME=str(self.home))[1]


@pytest.fixture(
    scope="module",
    params=[
        "terminals",
        pytest.param("supervised", marks=pytest.mark.thorough),
        pytest.param("real", marks=pytest.mark.thorough),
    ],
)
def running(request: pytest.FixtureRequest, home: Path) -> Iterator[User]:
    user = User(home, name_with_free_block(f"attach-{request.param}"))
    user.dns = True
    with contextlib.ExitStack() as stack:
        stack.enter_context(pytest.MonkeyPatch.context()).setenv("PODWIRE_HOME", str(home))
        if request.param == "terminals":
            stack.callback(lambda: user.terminals and user.terminals.close())
            user.start_in_terminals()
        else:
            real = ["--kubernetes", str(server_directory())] if request.param == "real" else []
            up, _ = user.guide_commands()
            user.podwire(*up, "--with-parent", *real)
            stack.callback(user.podwire, "down")
        user.env["KUBECONFIG"] = user.podwire("kubeconfig").out.strip()
        user.kubectl("apply", "-f", str(HELLO))
        user.kubectl("wait", "--for=condition=Ready", "pod/client", "--timeout=60s")
        yield user


@pytest.fixture
def user(running: User) -> Iterator[User]:
    """The user, who finds the cluster after each test as it was before."""
    before = running.objects()
    yield running
    assert running.objects() == before
    assert not running.status()["cuts"]
    assert not [*(running.home / running.name / "attached").glob("run-*")]


def config_map(name: str, **data: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}


def shop() -> web.Application:
    async def index(_: web.Request) -> web.Response:
        return web.Response(text="open")

    app = web.Application()
    app.router.add_get("/", index)
    return app


async def faults_of(cluster: Cluster) -> list[str]:
    return sorted(str(each.fault) for each in (await cluster.topology()).faults)


async def until_shop_responds(cluster: Cluster) -> None:
    await cluster.until(
        lambda: cluster.exec("client", "curl", "-sm1", "http://shop"),
        lambda result: result.stdout == "open",
        timeout=60,
    )


async def test_programs_run_beside_the_users_pods_of_the_same_names(user: User) -> None:
    async with Cluster.attach(user.name) as cluster:
        with pytest.raises(UsageError, match=r"'web' is in use .* by pod/web"):
            await cluster.serve(shop, name="web", port=80, replicas=2).__aenter__()
        with pytest.raises(UsageError, match=r"pod/client already exists .* not on node-1"):
            await cluster.session(pod="client", node="node-1").__aenter__()
        async with (
            cluster.serve(shop, name="shop", port=80, node="node-0"),
            cluster.session(node="node-1") as http,
            cluster.capture("node-1") as packets,
            http.get("http://shop/") as response,
        ):
            assert await response.text() == "open"
            assert any(name.startswith("pods/client-") for name in user.objects())
            assert (await cluster.trace("client", "shop:80")).delivered
        assert packets


async def test_code_replaces_an_image_but_not_in_the_users_pods(user: User) -> None:
    def create() -> web.Application:
        assert Path("/etc/shop/mode").read_text() == "sale"
        return shop()

    mounted = workloads.server(volumeMounts=[{"name": "mode", "mountPath": "/etc/shop"}])
    volumes = [{"name": "mode", "configMap": {"name": "mode"}}]
    manifests = [config_map("mode", mode="sale"), workloads.service("shop")]
    async with Cluster.attach(user.name) as cluster:
        if user.status()["controlplane"].get("kind") == "real":
            with pytest.raises(UsageError, match="image= needs the built-in control plane"):
                await cluster.serve(create, image="shop").__aenter__()
            return
        with pytest.raises(UsageError, match=r"selects pod/web.* this run did not create"):
            await cluster.serve(shop, image="nginx").__aenter__()
        async with cluster.serve(create, image="shop"):
            await cluster.apply(
                [*manifests, workloads.deployment("shop", mounted, volumes=volumes)]
            )
            await cluster.wait("deployment/shop")
            await until_shop_responds(cluster)


async def test_a_host_program_is_rejected_with_the_reason_of_its_node(
    user: User, monkeypatch: pytest.MonkeyPatch
) -> None:
    def join_pod(*_: object) -> None:
        raise podwire.PodwireError("this container is not allowed to create namespaces")

    monkeypatch.setattr("podwire.cluster.client.pod_namespace.join_pod", join_pod)
    async with Cluster.attach(user.name) as cluster:
        with pytest.raises(UsageError, match=r"run: the node of pod/idle .* create namespaces"):
            await cluster.run([sys.executable], name="idle").__aenter__()


async def test_objects_of_all_clients_are_removed_but_not_the_users_new_ones(user: User) -> None:
    async with Cluster.attach(user.name) as cluster:
        own = f"--kubeconfig={cluster.kubeconfig}"
        await cluster.apply([config_map("applied"), config_map("replaced")])
        await cluster.apply(config_map("") | {"metadata": {"generateName": "generated-"}})
        user.kubectl(own, "create", "deployment", "by-kubectl", "--image=nginx")
        user.kubectl(own, "rollout", "status", "deployment/by-kubectl")
        assert user.kubectl(own, "exec", "client", "--", "echo", "hi").out == "hi\n"
        built_in = [sys.executable, "-m", "podwire", "kubectl", "--name", user.name, "--builtin"]
        user.run(["env", f"KUBECONFIG={cluster.kubeconfig}", *built_in, "create", "ns", "built-in"])
        manifest = str(config_map("on-a-node"))
        done = await cluster.exec("node-0", "kubectl", "create", "-f", "-", stdin=f"#\n{manifest}")
        assert done.stdout == "configmap/on-a-node created\n", done
        assert (await cluster.exec("node-0", "kubectl", "get", "cm", "none")).exit_code == 1
        user.kubectl("delete", "configmap", "replaced")
        user.kubectl("create", "configmap", "replaced")
    user.kubectl("delete", "configmap", "replaced")


def deployment(name: str) -> dict[str, Any]:
    labels = {"app": name}
    pod = {
        "metadata": {"labels": labels},
        "spec": {"containers": [{"name": "c", "image": "nginx"}]},
    }
    spec = {"replicas": 0, "selector": {"matchLabels": labels}, "template": pod}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}


def test_plain_kubectl_is_neither_undone_nor_restricted_and_keeps_no_object(user: User) -> None:
    user.kubectl("create", "configmap", "older")
    before = dict(os.environ)
    with SyncCluster.attach(user.name) as cluster:
        assert os.environ == before
        cluster.apply(deployment("exposed"))
        user.kubectl("scale", "deployment/exposed", "--replicas=1")
        user.kubectl("expose", "deployment/exposed", "--port=80")
        user.kubectl("delete", "configmap/older")
    user.kubectl("delete", "service/exposed")


def test_a_client_outlasts_its_run_and_then_acts_for_the_next(user: User) -> None:
    with SyncCluster.attach(user.name) as cluster:
        kept = f"--kubeconfig={cluster.kubeconfig}"
    user.kubectl(kept, "get", "pod/web")
    with SyncCluster.attach(user.name) as cluster:
        cluster.apply(config_map("of-the-next-run"))
        user.kubectl(kept, "delete", "configmap/of-the-next-run")
        user.kubectl(kept, "create", "configmap", "of-a-kept-client")
        user.kubectl(kept, "--as=me", "--as-group=system:masters", "create", "configmap", "as-me")


async def test_the_kubeconfig_grants_nothing_without_its_token(user: User) -> None:
    async with Cluster.attach(user.name) as cluster:
        config = KubeConfig.from_file(cluster.kubeconfig)
        for token in ("", "mistyped", "mistyped.run-" + config.token.partition(".run-")[2]):
            async with RestClient(KubeConfig(config.server, config.ca_pem, token)) as client:
                for method in ("GET", "DELETE"):
                    response = await client.raw(method, "/api/v1/namespaces/default/pods/web")
                    assert response.status in (401, 403)
                    assert b"attached run" not in response.body


async def test_edits_of_the_users_objects_are_undone_and_deletions_rejected(user: User) -> None:
    user.kubectl("create", "configmap", "settings", "--from-literal=a=1", "--from-literal=b=1")
    user.kubectl("create", "deployment", "idle", "--image=nginx", "--replicas=0")
    async with Cluster.attach(user.name) as cluster:
        own = f"--kubeconfig={cluster.kubeconfig}"
        await cluster.apply(HELLO)
        await cluster.apply(config_map("settings", a="test", b="test", c="test"))
        user.kubectl("patch", "configmap", "settings", "-p", '{"data": {"b": "user"}}')
        user.kubectl(own, "scale", "deployment/idle", "--replicas=1")
        with pytest.raises(ApiError, match="service/web was not created by this attached run"):
            await cluster.delete("service/web")
        everything = "--raw=/api/v1/namespaces/default/pods"
        assert "attached run" in user.kubectl(own, "delete", everything, check=False).err
    assert user.get("configmap", "settings")["data"] == {"a": "1", "b": "user"}
    assert user.get("deployment", "idle")["spec"]["replicas"] == 0
    user.kubectl("delete", "configmap/settings", "deployment/idle", "--cascade=foreground")


async def test_a_namespace_stays_if_the_user_has_put_an_object_into_it(user: User) -> None:
    cluster = Cluster.attach(user.name).start()
    await cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "lab"}})
    user.kubectl("create", "configmap", "notes", "-n", "lab", "--from-literal=a=1")
    with pytest.raises(ApiError, match="configmap/notes was not created by this attached run"):
        await cluster.delete("namespace/lab")
    with pytest.warns(
        podwire.PodwireWarning, match="namespaces/lab: that would delete configmap/notes"
    ):
        await cluster.__aexit__(None, None, None)
    user.kubectl("get", "configmap", "notes", "-n", "lab")
    user.kubectl("delete", "namespace", "lab")


async def test_detaching_keeps_what_the_user_has_applied_or_made_a_dependent(
    user: User, tmp_path: Path
) -> None:
    cluster, manifest = Cluster.attach(user.name).start(), tmp_path / "manifest.json"
    applied, owner = await cluster.apply([config_map(name, a="1") for name in ("applied", "owner")])
    reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner"}
    dependent = config_map("dependent")
    dependent["metadata"]["ownerReferences"] = [reference | {"uid": owner["metadata"]["uid"]}]
    for obj in (dependent, config_map("applied", **applied["data"])):
        manifest.write_text(json.dumps(obj))
        user.kubectl("apply", "-f", str(manifest))
    with pytest.raises(ApiError, match="configmap/dependent was not created by this attached run"):
        await cluster.delete("configmap/owner")
    with pytest.warns(
        podwire.PodwireWarning, match="did not remove configmaps/default/applied"
    ) as caught:
        await cluster.__aexit__(None, None, None)
    assert not linecache.getline(caught[0].filename, caught[0].lineno)
    assert not user.get("configmap", "dependent")["metadata"].get("ownerReferences")
    user.kubectl("delete", "configmap/applied", "configmap/dependent")


def files_with(user: User, text: str) -> list[Path]:
    files = (user.home / user.name / "attached").rglob("*")
    return [file for file in files if file.is_file() and text in file.read_text()]


@restarts_api_server
async def test_an_edited_secret_is_restored_after_a_crash_without_a_file(user: User) -> None:
    secret = config_map("password", value="dXNlcg==") | {"kind": "Secret"}
    async with RestClient(KubeConfig.from_file(user.env["KUBECONFIG"])) as client:
        await Objects(client).apply([secret], "default")
    managers = user.get("secret", "password", "--show-managed-fields")["metadata"]["managedFields"]
    async with Cluster.attach(user.name) as cluster:
        patch = '{"data": {"value": "dGVzdA=="}}'
        await cluster.exec("node-0", "kubectl", "patch", "secret/password", "-p", patch, check=True)
        assert not files_with(user, "dXNlcg==") + files_with(user, "dGVzdA==")
        async with cluster.crash("controlplane", may_miss=True):
            pass
    restored = user.get("secret", "password", "--show-managed-fields")
    assert (restored["data"], restored["metadata"]["managedFields"]) == (secret["data"], managers)
    user.kubectl("delete", "secret/password")


def test_the_ledger_of_a_killed_test_of_0_7_0_is_undone_and_removed(user: User) -> None:
    def entry(kind: str, plural: str, name: str, **fields: Any) -> str:
        fields |= {"at": 1.0, "collection": f"/api/v1/namespaces/default/{plural}", "name": name}
        fields["uid"] = user.get(plural, name)["metadata"]["uid"]
        return json.dumps({"type": kind, "fields": fields})

    user.kubectl("create", "secret", "generic", "edited", "--from-literal=a=test")
    user.kubectl("create", "configmap", "left", "--field-manager=podwire")
    before, after = {"data": {"a": "dXNlcg=="}}, {"data": {"a": "dGVzdA=="}}
    ledger = user.home / user.name / "attached/run-0123abcd"
    ledger.mkdir(parents=True)
    (ledger / "a.json").write_text(entry("Created", "configmaps", "left", prefix="", writes={}))
    (ledger / "b.json").write_text(entry("Edited", "secrets", "edited", before=before, after=after))
    assert "the changes to secrets/edited" in user.podwire("status").out
    with SyncCluster.attach(user.name):
        assert not files_with(user, "dXNlcg==")
    assert user.get("secret", "edited")["data"] == before["data"]
    user.kubectl("delete", "secret/edited")


async def test_what_two_runs_share_stays_until_both_have_ended(user: User) -> None:
    async with Cluster.attach(user.name) as second:
        async with contextlib.AsyncExitStack() as stack:
            async with Cluster.attach(user.name) as first, first.slow("node-1", delay=0.01):
                await first.apply(config_map("common"))
                await second.apply([config_map("common"), config_map("private")])
                await stack.enter_async_context(second.slow("node-1", delay=0.01))
                await stack.enter_async_context(second.impair("node-0", delay="1ms"))
            assert {"configmaps/common", "configmaps/private"} <= user.objects().keys()
            assert len(await faults_of(second)) == 2
        assert await faults_of(second) == []


async def test_the_users_faults_stay_although_the_test_had_the_same(user: User) -> None:
    user.podwire("slow", "node-1", "--delay=10ms")
    user.podwire("impair", "node-0", "--delay=1ms")
    async with (
        Cluster.attach(user.name) as cluster,
        cluster.slow("node-1", delay=0.01),
        cluster.impair("node-0", delay="1ms"),
        cluster.cut("client", "web"),
    ):
        user.podwire("cut", "client", "web")
    async with cluster:
        assert len(await faults_of(cluster)) == 3
    user.podwire("heal")


async def test_a_runs_faults_count_packets_and_fail_after_a_miss(user: User) -> None:
    async with Cluster.attach(user.name) as cluster:
        ping = ("node-0", "ping", "-c", "3", "-i", "0.2", "-W", "1", "node-1")
        async with cluster.impair("node-0", "node-1", loss=100, one_way=True) as fault:
            await cluster.exec(*ping)
            assert fault.packets >= 3
            [shown] = user.status()["cuts"]
            assert shown["packets"] >= 3
            assert re.search(r"it matched \d+ of your packets", user.podwire("heal").out)
        assert fault.packets >= 3
        with pytest.raises(AssertionError, match="had no effect"):
            async with cluster.impair("client", "web", port=81, loss=100) as missing:
                await cluster.exec(*ping)
        assert missing.packets == 0
        with pytest.raises(AssertionError, match="never began"):
            async with cluster.schedule([{"at": "1h", "cut": ["client", "web"]}]):
                await cluster.exec("client", "curl", "-m", "5", "http://web")
        probe = {"exec": {"command": ["curl", "-sI", "http://web"]}, "periodSeconds": 1}
        await cluster.apply(builders.pod("prober", container={"readinessProbe": probe}))
        await cluster.wait("pod/prober")
        async with cluster.impair("prober", "web", delay="1ms", may_miss=True) as probed:
            wait_for("the pod's probe", lambda: probed.cluster_packets > 5)
        assert probed.packets == 0


async def test_the_next_run_cleans_up_after_a_killed_one(user: User) -> None:
    assert user.run([sys.executable, "-c", KILLED, user.name], check=False).code == -signal.SIGKILL
    # The user replaces two of its faults by equal ones.
    user.podwire("heal", "node-1")
    user.podwire("slow", "node-1", "--delay=10ms")
    user.podwire("impair", "node-0", "node-1", "--delay=1ms")
    left = "\n".join(await describe_leftovers(await fetch_status(user.name)))
    assert all(name in left for name in ("etcd", "client", "nf_conntrack_max", "perhaps objects"))
    assert "node-1" not in left
    async with Cluster.attach(user.name) as cluster:
        assert await faults_of(cluster) == [
            "node-0 ↔ node-1 delays packets by 1 ms",
            "node-1 is slow: it pauses for 0.01 s at a time",
        ]
        user.podwire("heal")
        assert "4321" not in user.node("node-0", "sysctl", "net.netfilter.nf_conntrack_max").out
        async with cluster.serve(shop, name="shop", port=80, kind="Deployment"):
            await until_shop_responds(cluster)


def test_a_late_cleanup_keeps_the_users_work(
    user: User, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    same, manifest = config_map("same", a="1"), tmp_path / "manifest.json"
    objects = [same, config_map("unused"), *pod_with_claims("writer", "written", "empty")]
    manifest.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
    killed = user.run(
        [sys.executable, "-c", KILLED_WITH_OBJECTS, user.name, str(manifest)], check=False
    )
    assert killed.code == -signal.SIGKILL, killed.err
    status = user.podwire("status").out
    assert "no longer running: the changes to nodes/node-1; 'podwire heal" in status
    assert "configmaps/unused in namespace default" in status
    assert "healed: the setting net.netfilter.nf_conntrack_max" in user.podwire("heal").out
    assert not user.get("node", "node-1")["spec"].get("unschedulable")

    manifest.write_text(json.dumps(same))
    user.kubectl("apply", "-f", str(manifest))
    user.kubectl("exec", "writer", "--", "touch", "/written/.notes")
    with (
        pytest.warns(podwire.PodwireWarning, match="did not remove"),
        SyncCluster.attach(user.name),
    ):
        printed = capsys.readouterr().err
    for name in ("configmaps/unused", "pods/writer", "persistentvolumeclaims/empty"):
        assert f"removed {name} in namespace default" in printed
    user.kubectl("delete", "configmap/same", "pvc/written")


async def test_only_a_run_that_has_written_needs_the_control_plane_to_detach(user: User) -> None:
    script = "import sys, podwire; podwire.Cluster.attach(sys.argv[1]).start().stop()"
    cluster = Cluster.attach(user.name).start()
    await cluster.apply(config_map("left"))
    user.podwire("hang", "etcd")
    try:
        user.run([sys.executable, "-c", script, user.name])
        with pytest.raises(podwire.PodwireError, match=r"could not remove the objects .* etcd"):
            await cluster.__aexit__(None, None, None)
    finally:
        user.podwire("heal")
    async with Cluster.attach(user.name):
        assert "configmaps/left" not in user.objects()


async def test_a_node_setting_that_has_changed_again_stays(user: User) -> None:
    name = "net.netfilter.nf_conntrack_max"
    async with Cluster.attach(user.name) as cluster:
        async with cluster.sysctl("node-1", name, 4321):
            await cluster.exec("node-1", "sysctl", "-w", f"{name}=98765")
        async with cluster.sysctl("node-1", name, 1234):
            pass
        assert (await cluster.exec("node-1", "sysctl", "-n", name)).stdout == "98765\n"


def test_pytest_attaches_the_tests_that_the_cluster_suits(user: User, tmp_path: Path) -> None:
    (tmp_path / "test_suite.py").write_text(SUITE)
    options = ("--verbosity=1", "--podwire-explore=1")
    _, attach = user.guide_commands()
    output = user.pytest(tmp_path, *attach, *options)
    assert "1 failed, 4 passed" in output, output
    assert "node-0 ↔ all others delays packets by 1 ms" in output
    assert_shown(output, "attached-tests", "Tests that need another cluster")
    assert "test_other_size: nodes=1: it has nodes=2" in output
    output = user.pytest(tmp_path, "--podwire-attach=other")
    assert output.count(f"it is not running (running in {user.home}: {user.name})") == 1
    output = user.pytest(tmp_path, f"--podwire-attach={user.name}", "--podwire-keep")
    assert "cannot be combined with --podwire-keep" in output


def test_synchronous_code_reads_and_records_a_nodes_state(user: User) -> None:
    with SyncCluster.attach(user.name) as cluster:
        near, far = cluster.node("node-0"), cluster.node("node-1")
        [subnet] = far.subnets()
        [route] = cluster.until(lambda: near.routes(subnet.prefix))
        assert route.via == far.name
        assert [each.address for each in near.sessions(far.name)] == [far.address]
        with near.events() as events:
            for verb in ("add", "del"):
                cluster.exec(near.name, "ip", "route", verb, "blackhole", "192.0.2.0/24")
    assert [each.state for each in events if each.prefix == "192.0.2.0/24"] == ["added", "removed"]


def test_the_scripts_of_the_guide_pass_and_clean_up(user: User) -> None:
    source = listing("python", "attached-tests").replace('"demo"', repr(user.name))
    user.run([sys.executable, "-c", source + STOPPED_SERVICE])


def test_synchronous_code_attaches_but_virtual_time_does_not(user: User) -> None:
    with SyncCluster.attach(user.name) as cluster:
        cluster.apply(config_map("synchronous"))
    with pytest.raises(UsageError, match=r"begin_to_stop\(\) does not apply"):
        Cluster.attach(user.name).begin_to_stop()
    with pytest.raises(UsageError, match="needs real time"):
        podwire.run(Cluster.attach(user.name).__aenter__, time="virtual")


# The last test, because its node stays.
async def test_a_service_on_a_new_node_survives_a_crash_until_it_is_cancelled(user: User) -> None:
    async def service() -> None:
        async with (
            Cluster.attach(user.name) as own,
            own.serve(shop, name="shop", port=80, node="node-2"),
        ):
            is_serving.set()
            await asyncio.Event().wait()

    async with Cluster.attach(user.name) as cluster, asyncio.timeout(120):
        events, is_serving = cluster.events(), asyncio.Event()
        await anext(events)
        user.add_node("node-2")
        await cluster.wait("node/node-2")
        assert cluster.nodes == ("node-0", "node-1", "node-2")
        async with asyncio.TaskGroup() as tasks:
            serving = tasks.create_task(service())
            await is_serving.wait()
            async with cluster.crash("node-2"):
                while "crash" not in repr(await anext(events)):
                    pass
            await until_shop_responds(cluster)
            serving.cancel()
    async with asyncio.timeout(60):
        async for _ in events:
            pass


async def test_the_users_pod_gets_an_owner_only_from_the_user_and_stays(user: User) -> None:
    labels = {"adopted": "yes"}
    template: dict[str, Any] = {
        "metadata": {"labels": labels},
        "spec": {"containers": [{"name": "web", "image": "nginx"}]},
    }
    replica_set = {
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": {"name": "adopter"},
        "spec": {"replicas": 2, "selector": {"matchLabels": labels}, "template": template},
    }
    gone = {"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "1"}
    patch = json.dumps({"metadata": {"ownerReferences": [gone]}})
    async with Cluster.attach(user.name) as cluster:
        done = await cluster.exec("node-0", "kubectl", "patch", "pod/web", "-p", patch)
        assert "the garbage collector may delete it" in done.stderr
        user.kubectl("label", "pod/web", "adopted=yes")
        with pytest.raises(ApiError, match="replicaset/adopter would adopt pod/web"):
            await cluster.apply(replica_set)
        user.kubectl("label", "pod/web", "adopted-")
        # Its own pods stay pending, so the surplus pod is one of them.
        template["spec"]["nodeSelector"] = labels
        await cluster.apply(replica_set)
        done = await cluster.exec("node-0", "kubectl", "label", "pod/web", "adopted=yes")
        assert "replicaset/adopter would adopt pod/web" in done.stderr
        user.kubectl("label", "pod/web", "adopted=yes")
        await cluster.wait("pod/web", "jsonpath={.metadata.ownerReferences[0].name}=adopter")
        with pytest.raises(ApiError, match="pod/web was not created by this attached run"):
            await cluster.delete("pod/web")
    assert not user.get("pod", "web")["metadata"].get("ownerReferences")
    user.kubectl("label", "pod/web", "adopted-")


async def test_the_pod_of_the_users_finished_job_cannot_be_deleted(user: User) -> None:
    user.kubectl("create", "job", "report", "--image=busybox", "--", "true")
    user.kubectl("wait", "--for=condition=Complete", "job/report", "--timeout=60s")
    async with Cluster.attach(user.name) as cluster:
        done = await cluster.exec("node-0", "kubectl", "delete", "pod", "-l", "job-name=report")
        (pod,) = user.get("pods", "-l", "job-name=report")["items"]
        async with cluster.drain(pod["spec"]["nodeName"], may_miss=True):
            assert await cluster.get(f"pod/{pod['metadata']['name']}")
    user.kubectl("delete", "job/report", "--cascade=foreground")
    assert "was not created by this attached run" in done.stderr
