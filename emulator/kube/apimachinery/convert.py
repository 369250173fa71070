"""Converts objects between the version of a request and the version stored in etcd."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType


def to_storage(resource: ResourceType, obj: Object) -> Object:
    """The version kept in etcd of an object sent as ``resource``."""
    if resource.to_storage is not None:
        return resource.to_storage(obj)
    if resource.storage_version:
        return {**obj, "apiVersion": resource.storage_version}
    return obj


def from_storage(resource: ResourceType, obj: Object) -> Object:
    """What a client of ``resource`` sees of an object kept in etcd."""
    if resource.from_storage is not None:
        return resource.from_storage(obj)
    if obj.get("apiVersion") != resource.group_version:
        return {**obj, "apiVersion": resource.group_version}
    return obj
