"""The journal of objects and ``podwire changes``, in virtual clusters."""

import asyncio
import base64
import contextlib
import json
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.cli.virtual_shell.commands import podwire_command
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.kube.changes.protocol import JOURNAL_PATH
from podwire.emulator.kube.changes.reading import forget_changes, read_journal
from podwire.emulator.kube.client.resource import SERVICEACCOUNTS
from podwire.emulator.net.sim.world import simulate
from podwire.emulator.userland.shell.commands.table import node_commands
from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.run import run_command
from podwire.testing.backends.virtual import Simulated

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

pytestmark = pytest.mark.slow
READER = """
apiVersion: v1
kind: ServiceAccount
metadata: {name: reader}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: reader}
rules: [{apiGroups: [""], resources: [nodes], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: reader}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: reader}
subjects: [{kind: ServiceAccount, name: reader, namespace: default}]
"""


class Terminal:
    """A user's shell, with ``podwire`` and ``kubectl``."""

    def __init__(self, machines: Simulated) -> None:
        self.machines = machines

    async def run(self, script: str) -> str:
        out, err = Buffer(), Buffer()
        own = self.machines._node("node-0").node.shell(stdout=out, stderr=err)
        extra = {"podwire": podwire_command(self.machines)}
        if calicoctl := own.commands.find("calicoctl"):
            extra["calicoctl"] = calicoctl
        code = await run_command(replace(own, commands=node_commands(extra)), ["sh", "-ec", script])
        assert code == 0, f"{script}: {err.text}"
        return out.text

    async def changes(self, arguments: str = "") -> list[dict[str, Any]]:
        document = json.loads(await self.run(f"podwire changes -o json {arguments}"))
        return list(document["changes"])

    async def summaries(self, arguments: str = "") -> list[str]:
        return [change["summary"] for change in await self.changes(arguments)]

    async def undo_newest(self, target: str) -> None:
        newest = (await self.changes(target))[-1]
        assert newest["undo"], newest
        await self.run(newest["undo"])

    async def clear(self) -> None:
        async with self.machines.client() as api:
            await forget_changes(api, 0.0)


@contextlib.asynccontextmanager
async def terminal(spec: str) -> AsyncGenerator[Terminal]:
    machines = Simulated(load_spec(spec))
    await machines.start()
    try:
        yield Terminal(machines)
    finally:
        await machines.stop()


async def only_users_writes_are_recorded(user: Terminal) -> None:
    await user.run("""
        kubectl create deployment web --image=nginx
        kubectl expose deployment web --port 80 --type LoadBalancer
        kubectl scale deployment web --replicas 2
        kubectl scale deployment web --replicas 2
        kubectl create configmap dry --dry-run=server
        kubectl scale deployment web --replicas -1 || true
        kubectl label node node-0 rack=a
        kubectl rollout status deployment web
    """)
    await asyncio.sleep(30)
    assert await user.summaries() == [
        "Deployment web was created",
        "Service web was created",
        "in Deployment web, spec.replicas changed from 1 to 2",
        'in Node node-0, metadata.labels.rack was added: "a"',
    ]
    assert await user.summaries("svc/web") == ["Service web was created"]
    assert len(await user.summaries("web")) == 3
    assert await user.summaries("--since 10s") == []
    assert await user.summaries("-n kube-system") == []
    lines = (await user.run("podwire changes -v node-0")).splitlines()
    assert lines[0].endswith('  Node node-0  metadata.labels.rack was added: "a"')
    assert lines[1:] == ["    By:   kubernetes-admin", "    Undo: kubectl label node/node-0 rack-"]

    await user.run("kubectl delete pod -l app=web")
    deletions = await user.changes("pod/")
    assert [(each["undo"], each["is_in_effect"]) for each in deletions] == [("", False)] * 2


async def deleted_objects_can_be_created_again(user: Terminal) -> None:
    await user.run("""
        kubectl create namespace shop
        kubectl -n shop create service nodeport cart --tcp 80 --node-port 30080
        kubectl -n shop create job once --image busybox -- true
        kubectl -n shop run bare --image nginx
        sleep 5
    """)
    await user.clear()
    await user.run("kubectl delete namespace shop")
    await user.run("kubectl create service nodeport other --tcp 80 --node-port 30080")
    lost = await user.changes("-n shop")
    assert {each["target"] for each in lost} == {
        "Service shop/cart",
        "Job shop/once",
        "Pod shop/bare",
    }
    assert all('"kind":"Namespace"' in each["undo"] for each in lost)
    for target in ("cart", "once", "bare"):
        await user.undo_newest(target)


async def secrets_stay_hidden(user: Terminal) -> None:
    for password in ("hunter2hunter2", "correcthorse"):
        secret = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": "db", "annotations": {"copy": password}},
            "stringData": {"user": "postgresadmin", "password": password},
        }
        await user.run(f"echo '{json.dumps(secret)}' | kubectl apply -f -")
    update = (await user.changes("secret/db"))[-1]
    assert "data.password changed" in update["summary"]
    assert "data.user" not in update["summary"]
    assert (update["undo"], update["is_in_effect"]) == ("", True)
    async with user.machines.client() as api:
        everything = (await api.raw("GET", JOURNAL_PATH)).body
    for value in (b"hunter2hunter2", b"correcthorse", b"postgresadmin"):
        assert value not in everything
        assert base64.b64encode(value) not in everything


async def a_reader_sees_only_what_it_may_get(user: Terminal) -> None:
    await user.run(f"echo '{READER}' | kubectl apply -f -")
    async with user.machines.client() as api:
        request = {"metadata": {"name": "reader", "namespace": "default"}, "spec": {}}
        token = (await api.create(SERVICEACCOUNTS, request, subresource="token"))["status"]["token"]
    rule = {"apiGroups": ["journal.podwire.dev"], "resources": ["changes"], "verbs": ["list"]}
    patch = json.dumps([{"op": "add", "path": "/rules/-", "value": rule}])
    async with (
        user.machines.client() as api,
        api.acting_as(replace(api.config, token=token)) as reader,
    ):
        assert "403" in (await read_journal(reader)).problem
        await user.run(f"kubectl patch clusterrole reader --type json -p '{patch}'")
        await user.run("kubectl label node node-0 seen=yes")
        journal = await read_journal(reader)
        assert [key.kind for key in journal.objects] == ["Node"]
        assert len(journal.changes) == 1
        assert await read_journal(reader, known=journal) is journal
        assert (await reader.raw("DELETE", JOURNAL_PATH)).status == 403


async def calicoctl_is_recorded(user: Terminal) -> None:
    pool = {
        "apiVersion": "projectcalico.org/v3",
        "kind": "IPPool",
        "metadata": {"name": "extra"},
        "spec": {"cidr": "10.99.0.0/16"},
    }
    await user.clear()
    await user.run(f"""
        echo '{json.dumps(pool)}' | calicoctl create -f -
        calicoctl delete ippool extra
        calicoctl label node node-0 reflector=true
    """)
    assert await user.summaries() == [
        "IPPool extra was created",
        "IPPool extra was deleted",
        'in Node node-0, metadata.labels.reflector was added: "true"',
    ]
    await user.undo_newest("extra")
    assert not json.loads(await user.run("calicoctl get ippool extra -o json"))["spec"].get(
        "disabled"
    )
    await user.undo_newest("node-0")
    assert "reflector" not in await user.run("calicoctl get node node-0 -o yaml")


async def it_survives_a_crash_and_lists_the_fault(user: Terminal) -> None:
    before = await user.summaries()
    await user.run("podwire crash controlplane")
    document = json.loads(await user.run("podwire changes -o json"))
    assert list(document["missing"]) == ["objects"]
    [fault] = document["changes"]
    assert (fault["kind"], fault["target"]) == ("fault", "controlplane")
    await user.run(fault["undo"])
    assert await user.summaries() == before


def test_the_journal_of_a_cluster() -> None:
    async def scenario(_: object) -> None:
        async with terminal("{nodes: 1, rbac: true, network: {type: calico}}") as user:
            await only_users_writes_are_recorded(user)
            await deleted_objects_can_be_created_again(user)
            await secrets_stay_hidden(user)
            await a_reader_sees_only_what_it_may_get(user)
            await calicoctl_is_recorded(user)
            await it_survives_a_crash_and_lists_the_fault(user)

    simulate(scenario)


@pytest.mark.thorough("flannel", "weave", "gossip")
@pytest.mark.parametrize("network", ["flannel", "calico", "weave", "gossip"])
def test_a_cluster_without_users_has_no_entries(network: str) -> None:
    async def scenario(_: object) -> None:
        spec = {"nodes": 2, "systemPods": True, "network": {"type": network}}
        async with terminal(json.dumps(spec)) as user:
            await user.run("podwire crash node-1; sleep 60; podwire heal; sleep 30")
            assert await user.summaries() == []

    simulate(scenario)
