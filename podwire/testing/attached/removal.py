"""Deletes the objects that a run has created, and restores those that it has edited."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING, Final

from podwire.cluster.faults.disruptions import workload_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.apimachinery.objects import dump_json, name_of, namespace_of
from podwire.emulator.kube.client.meta import created_at, is_deleting, uid_of
from podwire.emulator.kube.client.responses import status_error
from podwire.emulator.kube.client.rest import PATCH_TYPES
from podwire.emulator.net.faults import Target
from podwire.testing.attached.entries import DEFINITIONS, NAMESPACES, editable
from podwire.testing.attached.keeping import is_claim_of, owners_of, work_of_children
from podwire.testing.attached.reading import read
from podwire.testing.attached.writers import is_written_by_hand, with_applied_values
from podwire.testing.finalizers import is_built_in
from podwire.testing.objects import Objects

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.attached.entries import Created, Edited
    from podwire.testing.attached.writers import Writes

POLL_S: Final = 0.05
# How long controllers get to remove their finalizers; a test's controller has ended with it.
FINALIZERS_S: Final = 5.0
CLAIMS: Final = "/api/v1/namespaces/{}/persistentvolumeclaims"
_PODS: Final = "/api/v1/namespaces/{}/pods"
# The collection of a workload's dependents, to which the garbage collector grants a grace period.
_DEPENDENTS: Final = {
    "deployments": "/apis/apps/v1/namespaces/{}/replicasets",
    "cronjobs": "/apis/batch/v1/namespaces/{}/jobs",
    **dict.fromkeys(("replicasets", "statefulsets", "daemonsets", "jobs"), _PODS),
}
# What the cluster and its controllers put into a namespace, without an owner.
_AUTOMATIC: Final = re.compile(
    r"serviceaccounts/default|configmaps/kube-root-ca\.crt|(events|endpoints|leases)/.*"
)


class KeptError(PodwireError):
    """An object stays for good, because deleting it would delete somebody else's work."""


async def restore(client: RestClient, entry: Edited) -> bool:
    """Undo a run's edits; return whether any was left."""
    path = f"{entry.collection}/{entry.name}"
    while current := await _find(client, entry.collection, entry.name, entry.uid):
        restored = with_applied_values(entry.undone(current), current, entry.after, entry.writes)
        if restored != current and not await _send(client, "PUT", path, restored):
            continue
        # Otherwise the owner's next server-side apply would conflict with the run's.
        if entry.managers and editable(restored) == entry.before:
            await _send(client, "PATCH", path, {"metadata": {"managedFields": entry.managers}})
        return restored != current
    return False


async def remove(
    client: RestClient, entry: Created, kept: Mapping[str, str], of_children: Mapping[str, Writes]
) -> bool:
    """Delete a run's object and its pods, and wait until their names are free.

    ``kept`` has the reasons why objects must stay, by UID.  What the test's child processes have
    created, ``of_children``, goes with its namespace or definition.  Return whether the object
    existed.
    """
    obj = entry.find(await read(client, entry.collection, entry.name))
    if obj is None:
        await _remove_dependents(client, entry.collection, entry.name, entry.uid)
        return False
    if uid_of(obj) in kept:
        raise KeptError(kept[uid_of(obj)])
    contents = [] if is_deleting(obj) else await contents_of(client, entry)
    of_test = work_of_children([other for _, other in contents], of_children)
    for name, other in contents:
        is_automatic = _AUTOMATIC.fullmatch(name) and not is_written_by_hand(other)
        if not (owners_of(other) or is_automatic or uid_of(other) in of_test):
            raise KeptError(f"that would delete {name}, which does not belong to the run")
    await _delete(client, entry.collection, obj)
    for claim in await claims_of(client, obj):
        if uid_of(claim) not in kept:
            await _delete(client, CLAIMS.format(namespace_of(claim)), claim)
    return True


async def _delete(client: RestClient, collection: str, obj: Object) -> None:
    name, uid = name_of(obj), uid_of(obj)
    dependents = await _dependents(client, collection, uid)
    # A workload adopts older objects that match its selector, and those are not the run's.
    created = [each for each in dependents if created_at(each) >= created_at(obj)]
    has_adopted = len(created) < len(dependents)
    options = {
        "gracePeriodSeconds": 0,
        "propagationPolicy": "Orphan" if has_adopted else "Background",
        "preconditions": {"uid": uid},
    }
    await _send(client, "DELETE", f"{collection}/{name}", options)
    now = asyncio.get_running_loop().time
    patient_until = now() + FINALIZERS_S
    while current := await _find(client, collection, name, uid):
        finalizers = current["metadata"].get("finalizers") or []
        kept = [*filter(is_built_in, finalizers)]
        if kept != finalizers and now() > patient_until:
            patch = {"metadata": {"uid": uid, "finalizers": kept}}
            await _send(client, "PATCH", f"{collection}/{name}", patch)
        await asyncio.sleep(POLL_S)
    if has_adopted:
        for each in created:
            await _delete(client, _collection_below(collection), each)
    await _remove_dependents(client, collection, name, uid)


def _collection_below(collection: str) -> str:
    """Return the collection of a workload's dependents; "" for other kinds."""
    *_, namespace, plural = collection.split("/")
    return _DEPENDENTS.get(plural, "").format(namespace)


async def _dependents(client: RestClient, collection: str, uid: str) -> list[Object]:
    """Return the objects whose only owner is the workload with this UID."""
    below = _collection_below(collection)
    return [obj for obj in await read(client, below) if owners_of(obj) == {uid}] if below else []


async def _remove_dependents(client: RestClient, collection: str, name: str, uid: str) -> None:
    """Delete what a deleted workload has left, without a grace period."""
    *_, namespace, plural = collection.split("/")
    below, pods = _collection_below(collection), _PODS.format(namespace)
    for obj in await _dependents(client, collection, uid):
        await _delete(client, below, obj)
    if plural == "deployments":
        # The garbage collector may have deleted a ReplicaSet first.
        workload = Target("deployment", name, namespace)
        candidates = [pod for pod in await read(client, pods) if workload_of(pod) == workload]
        existing = {*map(uid_of, await read(client, below))}
        for pod in candidates:
            if existing.isdisjoint(owners_of(pod)):
                await _delete(client, pods, pod)


async def claims_of(client: RestClient, obj: Object) -> list[Object]:
    """Return the claims that a StatefulSet has created, which need not have an owner."""
    if obj.get("kind") != "StatefulSet":
        return []
    return [
        claim
        for claim in await read(client, CLAIMS.format(namespace_of(obj)))
        if is_claim_of(obj, claim) and created_at(claim) >= created_at(obj)
    ]


async def contents_of(client: RestClient, entry: Created) -> list[tuple[str, Object]]:
    """Return the objects in a namespace, or of a definition, each after its name for messages."""
    if entry.collection not in (NAMESPACES, DEFINITIONS):
        return []
    found = []
    for kind in await Objects(client).discover():
        resource = kind.resource
        is_inside = entry.collection == NAMESPACES and resource.namespaced
        collection = resource.path(entry.name if is_inside else "")
        if {"list", "delete"} <= kind.verbs and entry.contains(collection):
            objects = [obj for obj in await read(client, collection) if not is_deleting(obj)]
            found += [(f"{resource.plural}/{name_of(obj)}", obj) for obj in objects]
    return found


async def _find(client: RestClient, collection: str, name: str, uid: str) -> Object | None:
    return next((obj for obj in await read(client, collection, name) if uid_of(obj) == uid), None)


async def _send(client: RestClient, method: str, path: str, body: Object) -> bool:
    """Send a write; return False if the object has changed or disappeared meanwhile."""
    headers = {"Content-Type": PATCH_TYPES["merge"] if method == "PATCH" else "application/json"}
    response = await client.raw(method, path, body=dump_json(body), headers=headers)
    if response.status >= 400 and response.status not in (404, 409):
        raise status_error(response.status, response.body, response.headers)
    return response.status < 400
