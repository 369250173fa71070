"""The API objects of a cluster, read from its etcd.

Only values that changed since the previous inventory are read, so the cost depends mostly on what
a test did.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.objects import parse_json
from podwire.emulator.kube.client.resource import Resource
from podwire.testing.cleanup import Stored

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.etcd.client import EtcdClient

PREFIX: Final = "/registry/"
DEFINITIONS: Final = "customresourcedefinitions"
# All keys below "/" except those of events, which are the majority and expire by themselves.
RANGES: Final = ((b"/", b"/registry/events/"), (b"/registry/events0", b"0"))


class Inventory(NamedTuple):
    """The objects at a revision, by their keys."""

    revision: int
    objects: Mapping[str, Stored]

    async def refreshed(self, etcd: EtcdClient) -> Inventory:
        """Return the current inventory of a cluster with the built-in control plane."""
        revision, objects, values = await self.read_changes(etcd)
        objects |= _read(values, _built_in())
        objects |= read_custom(values, objects.values())
        return Inventory(revision, objects)

    async def read_changes(
        self, etcd: EtcdClient
    ) -> tuple[int, dict[str, Stored], dict[str, bytes]]:
        """Return the current revision, the objects that still exist, and the changed values."""
        revision = (await etcd.get(b"/", count_only=True)).revision
        since = self.revision + 1
        results = await asyncio.gather(
            *(etcd.get(a, range_end=b, revision=revision, keys_only=True) for a, b in RANGES),
            *(
                etcd.get(a, range_end=b, revision=revision, min_mod_revision=since)
                for a, b in RANGES
            ),
        )
        count = len(RANGES)
        keys = {each.key.decode(errors="replace") for r in results[:count] for each in r.kvs}
        values = {
            each.key.decode(errors="replace"): each.value for r in results[count:] for each in r.kvs
        }
        return revision, {key: each for key, each in self.objects.items() if key in keys}, values


EMPTY: Final = Inventory(0, {})


def read_custom(values: Mapping[str, bytes], objects: Iterable[Stored]) -> dict[str, Stored]:
    """Parse the values that belong to the definitions among ``objects``."""
    return _read(values, _custom(objects), is_custom=True)


def _built_in() -> dict[str, Resource]:
    return {
        f"{PREFIX}{kind.directory}/": Resource(
            kind.group, kind.version, kind.plural, kind.kind, kind.namespaced
        )
        for kind in load_kinds()
        if kind.stored
    }


def _custom(objects: Iterable[Stored]) -> dict[str, Resource]:
    """Return the resources that the definitions among ``objects`` serve, by part of their keys."""
    found = {}
    for spec in (each.obj["spec"] for each in objects if each.resource.plural == DEFINITIONS):
        # The storage version needs no conversion webhook.
        served = [each for each in spec["versions"] if each.get("served")]
        if version := max(served, key=lambda each: bool(each.get("storage")), default=None):
            group, plural, kind = spec["group"], spec["names"]["plural"], spec["names"]["kind"]
            resource = Resource(group, version["name"], plural, kind, spec["scope"] == "Namespaced")
            found[f"{PREFIX}{plural}.{group}/"] = resource
            # A pod network can store its resources under its own prefix, by domain.
            found[f"/{group.partition('.')[2]}/{plural}/"] = resource
    return found


def _read(
    values: Mapping[str, bytes], resources: Mapping[str, Resource], *, is_custom: bool = False
) -> dict[str, Stored]:
    found = {}
    for key, value in values.items():
        for part, resource in resources.items():
            before, _, name = key.partition(part)
            if not name or name.count("/") != resource.namespaced:
                continue
            if before and (not is_custom or key.startswith(PREFIX)):
                continue
            try:
                obj = parse_json(value)
            except ValueError:  # another program's data
                break
            if isinstance(obj, dict) and "name" in (obj.get("metadata") or {}):
                kind = {"apiVersion": resource.api_version, "kind": resource.kind}
                found[key] = Stored(resource, obj | kind)
            break
    return found
