"""Creates the default roles and bindings, and repairs them at each start.

As upstream's start hook does: what is missing is added, what users added stays, and objects whose
annotation forbids it are left alone.  The defaults are valid and complete, so they bypass the write
pipeline, and share a few transactions.
Source: k8s.io/kubernetes pkg/registry/rbac/rest/storage_rbac.go.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.rbac.core import permissive
from podwire.agents.apiserver.rbac.core.defaults import (
    AUTOUPDATE,
    account_objects,
    default_objects,
    repaired,
)
from podwire.agents.apiserver.storage.cache import object_key
from podwire.emulator.kube.apimachinery.kinds.core.namespace import KIND as NAMESPACE
from podwire.emulator.kube.apimachinery.kinds.rbac.clusterrole import KIND as CLUSTER_ROLE
from podwire.emulator.kube.apimachinery.kinds.rbac.clusterrolebinding import (
    KIND as CLUSTER_ROLE_BINDING,
)
from podwire.emulator.kube.apimachinery.kinds.rbac.role import KIND as ROLE
from podwire.emulator.kube.apimachinery.kinds.rbac.rolebinding import KIND as ROLE_BINDING
from podwire.emulator.kube.apimachinery.lifecycle import new_uid
from podwire.emulator.kube.apimachinery.objects import copy_json, dig, dump_json
from podwire.emulator.kube.apimachinery.times import rfc3339

if TYPE_CHECKING:
    import logging

    from podwire.agents.apiserver.config import ApiServerConfig
    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.emulator.kube.apimachinery.objects import Object

# Keys in one transaction; etcd allows 128 (--max-txn-ops), and its client adds a condition.
MAX_TOGETHER: Final = 100
# The directory and name of a key that every cluster has whose API server has authorized requests.
# Unlike the default roles, no client can delete it.
_MARK: Final = ("podwire", "rbac")
_RESOURCES: Final = {
    each.kind: each for each in (CLUSTER_ROLE, CLUSTER_ROLE_BINDING, ROLE, ROLE_BINDING)
}


async def create_defaults(objects: Objects, config: ApiServerConfig, log: logging.Logger) -> None:
    """Create or repair all of them, and apply the setting ``rbac``; StatusError without etcd.

    Call it before the first namespace is created.
    """
    has_mark = _MARK[1] in objects.cache.bucket(_MARK[0]).entries
    # Namespaces without the mark and the default roles were stored by a cluster without RBAC.
    was_permissive = (
        not has_mark
        and bool(objects.bucket(NAMESPACE).entries)
        and objects.peek(CLUSTER_ROLE, "", "cluster-admin") is None
    )
    stored = objects.peek(CLUSTER_ROLE_BINDING, "", permissive.NAME)
    binding = permissive.wanted_binding(config.rbac, stored, was_permissive=was_permissive)
    if binding is None and stored is not None:
        await objects.writer.remove(CLUSTER_ROLE_BINDING, "", stored)
    if binding is not None and config.rbac is None:
        log.warning("%s", permissive.INHERITED)

    # The mark and the binding come first, so that one transaction has both.
    missing = [] if has_mark else [(object_key(_MARK[0], "", _MARK[1]), b"{}")]
    first = [binding] if binding is not None and stored is None else []
    created_at = rfc3339(objects.now())
    for obj in (*first, *default_objects(), *account_objects(config.accounts)):
        resource, metadata = _RESOURCES[obj["kind"]], obj["metadata"]
        namespace, name = metadata.get("namespace", ""), metadata["name"]
        found = objects.peek(resource, namespace, name)
        if found is not None:
            # A pod network's manifest may have replaced the role of its daemons.
            is_ours = dig(found, "metadata", "annotations", AUTOUPDATE) == "true"
            wanted = repaired(found, obj) if is_ours or name not in config.accounts else None
            if wanted is None:
                continue
            # A binding to another role has to be replaced; ``repaired`` then returns the default.
            if wanted is not obj:
                await objects.modify(resource, namespace, name, functools.partial(_repair, obj))
                continue
            await objects.writer.remove(resource, namespace, found)
        metadata = {**metadata, "uid": new_uid(objects.rng), "creationTimestamp": created_at}
        key = object_key(resource.directory, namespace, name)
        missing.append((key, dump_json({**obj, "metadata": metadata})))
    for begin in range(0, len(missing), MAX_TOGETHER):
        written = await objects.store.create_all(missing[begin : begin + MAX_TOGETHER])
        if written.done:  # otherwise, an attempt whose response was lost has written them
            objects.cache.wrote(written.revision)
    await objects.cache.fresh()


def _repair(default: Object, old: Object) -> Object:
    return repaired(old, copy_json(default)) or old
