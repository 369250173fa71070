"""Resets a shared cluster between the tests that use it.

New objects are found by their etcd revision, so the cost depends only on what the test created.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client.faults import injector_of
from podwire.emulator.cluster.client.status import fetch_status
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.objects import name_of, parse_json
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import labels_of
from podwire.emulator.kube.client.resource import NODES, Resource
from podwire.emulator.kube.client.rest import RestClient
from podwire.etcd.client import EtcdClient

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.testing.cluster import Cluster

PREFIX: Final = b"/registry/"
NODE_KEYS: Final = PREFIX + b"minions/"
# Kinds that make others again, and what can only go when it is empty.
OWNERS: Final = ("deployments", "daemonsets", "statefulsets", "replicasets", "cronjobs", "jobs")
LAST: Final = ("namespaces", "customresourcedefinitions")
# These go by themselves, or belong to no test.  So do pods in kube-system and kube-flannel,
# which are recreated when one is lost.
LEFT_ALONE: Final = ("events", "leases", "endpoints", "endpointslices")
TIMEOUT_S: Final = 30.0
POLL_S: Final = 0.01


class Stored(NamedTuple):
    """An object by its key in etcd."""

    resource: Resource
    namespace: str
    name: str


class Snapshot(NamedTuple):
    """A cluster before the first test."""

    revision: int
    # What tests change of nodes.
    nodes: dict[str, Object]

    @classmethod
    async def take(cls, cluster: Cluster) -> Snapshot:
        """Remember what there is, once all of it is."""
        if cluster.has_dns:
            await cluster.wait("deployment/coredns", namespace="kube-system")
        status = await fetch_status(cluster.name)
        async with EtcdClient(tuple(status["etcd"]["endpoints"])) as etcd:
            found = await etcd.get(NODE_KEYS, prefix=True)
        nodes = (parse_json(each.value) for each in found.kvs)
        return cls(found.revision, {name_of(node): _kept(node) for node in nodes})

    async def restore(self, cluster: str) -> None:
        """Remove what was added since, and end all faults.

        Raises PodwireError if something does not go.
        """
        status = await fetch_status(cluster)
        injector = injector_of(status)
        await injector.heal(injector.faults())
        async with EtcdClient(tuple(status["etcd"]["endpoints"])) as etcd:
            added, nodes = await asyncio.gather(self._added(etcd), self._changed_nodes(etcd))
            # To connect to the API server takes longer than all the rest.
            if added or nodes:
                async with RestClient(KubeConfig.from_file(status["kubeconfig"])) as client:
                    await self._remove_added(etcd, client, added)
                    await self._restore_nodes(etcd, client)

    async def _remove_added(
        self, etcd: EtcdClient, client: RestClient, added: list[Stored]
    ) -> None:
        try:
            async with asyncio.timeout(TIMEOUT_S):
                while added:
                    await _delete(client, added)
                    await asyncio.sleep(POLL_S)
                    added = await self._added(etcd)
        except TimeoutError:
            left = ", ".join(f"{each.resource.plural}/{each.name}" for each in added[:5])
            raise PodwireError(
                f"cleanup of the shared cluster did not finish within {TIMEOUT_S:.0f} s; "
                f"remaining: {left}"
            ) from None

    async def _added(self, etcd: EtcdClient) -> list[Stored]:
        since = self.revision + 1
        found = await etcd.get(PREFIX, prefix=True, keys_only=True, min_mod_revision=since)
        keys = [each.key for each in found.kvs if each.create_revision > self.revision]
        return [stored for key in keys if (stored := parse_key(key.decode())) is not None]

    async def _changed_nodes(self, etcd: EtcdClient) -> list[Object]:
        found = await etcd.get(NODE_KEYS, prefix=True, min_mod_revision=self.revision + 1)
        nodes: list[Object] = [parse_json(each.value) for each in found.kvs]
        return [node for node in nodes if _kept(node) != self.nodes.get(name_of(node), _kept(node))]

    async def _restore_nodes(self, etcd: EtcdClient, client: RestClient) -> None:
        for node in await self._changed_nodes(etcd):
            wanted = self.nodes[name_of(node)]
            labels = {**dict.fromkeys(labels_of(node)), **wanted["labels"]}
            spec = {"taints": wanted["taints"], "unschedulable": wanted["unschedulable"]}
            body = {"metadata": {"labels": labels}, "spec": spec}
            await client.patch(NODES, "", name_of(node), body, "merge")


def _kept(node: Object) -> Object:
    spec = node.get("spec") or {}
    return {
        "labels": dict(labels_of(node)),
        "taints": spec.get("taints"),
        "unschedulable": spec.get("unschedulable"),
    }


def parse_key(key: str) -> Stored | None:
    """Return the object behind an etcd key; None for keys that are ignored."""
    if key.split("/")[2] in LEFT_ALONE:
        return None  # most keys are those of events
    for kind in load_kinds():
        start = f"{PREFIX.decode()}{kind.directory}/"
        if kind.stored and key.startswith(start) and kind.plural not in LEFT_ALONE:
            names = key.removeprefix(start).split("/")
            if names[0] in ("kube-system", "kube-flannel") and kind.plural == "pods":
                return None
            if len(names) == 1 + kind.namespaced:
                resource = Resource(
                    kind.group, kind.version, kind.plural, kind.kind, kind.namespaced
                )
                return Stored(resource, names[0] if kind.namespaced else "", names[-1])
    return None


async def _delete(client: RestClient, objects: Iterable[Stored]) -> None:
    def order(each: Stored) -> int:
        plural = each.resource.plural
        return 0 if plural in OWNERS else 2 if plural in LAST else 1

    for step in range(3):
        await asyncio.gather(
            *(_delete_one(client, each) for each in objects if order(each) == step)
        )


async def _delete_one(client: RestClient, stored: Stored) -> None:
    try:
        await client.delete(
            stored.resource,
            stored.namespace,
            stored.name,
            grace_period_s=0,
            propagation_policy="Background",
        )
    except ApiError as error:
        # Gone already, or just going.
        if error.status not in (404, 409):
            raise
