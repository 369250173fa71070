"""Creates the default roles and bindings, and repairs them at each start.

As upstream's start hook does: what is missing is added, what users added stays, and objects without
the annotation that allows it are left alone.
Source: k8s.io/kubernetes pkg/registry/rbac/rest/storage_rbac.go.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from podwire.agents.apiserver.rbac.core.defaults import (
    bindings_of_kube_system,
    cluster_role_bindings,
    cluster_roles,
    repaired,
    roles_of_kube_system,
)
from podwire.emulator.kube.apimachinery.kinds.rbac.clusterrole import KIND as CLUSTER_ROLE
from podwire.emulator.kube.apimachinery.kinds.rbac.clusterrolebinding import (
    KIND as CLUSTER_ROLE_BINDING,
)
from podwire.emulator.kube.apimachinery.kinds.rbac.role import KIND as ROLE
from podwire.emulator.kube.apimachinery.kinds.rbac.rolebinding import KIND as ROLE_BINDING
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.apimachinery.status import StatusError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType


async def create_defaults(
    objects: Objects, accounts: Mapping[str, Sequence[Mapping[str, Any]]]
) -> None:
    """Create or repair all of them, and a role for each of ``accounts``.

    StatusError if etcd does not answer.
    """
    async with asyncio.TaskGroup() as group:
        for resource, wanted in (
            (CLUSTER_ROLE, cluster_roles(accounts)),
            (CLUSTER_ROLE_BINDING, cluster_role_bindings(accounts)),
            (ROLE, roles_of_kube_system()),
            (ROLE_BINDING, bindings_of_kube_system()),
        ):
            for obj in wanted:
                group.create_task(_ensure(objects, resource, obj), name="apiserver.roles")


async def _ensure(objects: Objects, resource: ResourceType, obj: Object) -> None:
    name, namespace = name_of(obj), "kube-system" if resource.namespaced else ""
    found = objects.peek(resource, namespace, name)
    if found is None:
        try:
            await objects.create(resource, obj, namespace)
        except StatusError as error:
            if error.reason != "AlreadyExists":
                raise
    elif repaired(found, obj) is not None:
        await objects.modify(resource, namespace, name, lambda old: repaired(old, obj) or old)
