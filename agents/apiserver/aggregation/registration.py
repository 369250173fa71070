"""Keeps an APIService for each group and version that this server serves, as upstream does."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.aggregation.core.groups import (
    MANAGED,
    UNREGISTERED,
    local_service,
    served_here,
)
from podwire.agents.apiserver.storage.cache import object_key
from podwire.emulator.kube.apimachinery.kinds.apiregistration.apiservice import KIND as APISERVICE
from podwire.emulator.kube.apimachinery.lifecycle import prepare_create
from podwire.emulator.kube.apimachinery.objects import dig, dump_json, name_of
from podwire.emulator.kube.apimachinery.options import DeleteOptions
from podwire.emulator.kube.apimachinery.status import StatusError

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.agents.apiserver.storage.entries import Entry
    from podwire.emulator.kube.apimachinery.resources import Registry


# etcd allows 128 comparisons in a transaction (--max-txn-ops), and the lock needs one.
MAX_WRITTEN: Final = 127


def needs_registration(served: set[str], stored: Mapping[str, Entry]) -> bool:
    """Whether ``register`` has something to do; ``served`` are names of APIServices."""
    return any(_missing(served, stored)) or any(_leftovers(served, stored))


def _missing(served: Iterable[str], stored: Mapping[str, Entry]) -> Iterator[str]:
    for name in served:
        if name not in stored and name.partition(".")[2] not in UNREGISTERED:
            yield name


def _leftovers(served: set[str], stored: Mapping[str, Entry]) -> Iterator[str]:
    """Yield the APIServices that this server created for custom resources that are gone."""
    for name, entry in stored.items():
        is_ours = dig(entry.obj, "metadata", "labels", MANAGED) == "true"
        if is_ours and name not in served and not dig(entry.obj, "spec", "service"):
            yield name


async def register(objects: Objects, registry: Registry) -> None:
    """Create those that are missing, and delete those of groups that are served no longer."""
    await objects.cache.fresh()
    stored = objects.bucket(APISERVICE).entries
    served = {
        each.name: each
        for group, versions in registry.groups().items()
        for each in (served_here(group, version) for version in versions)
    }
    for name in [*_leftovers({*served}, stored)]:
        await _delete(objects, name)
    missing = itertools.islice(_missing(served, stored), MAX_WRITTEN)
    new = [local_service(served[name]) for name in missing]
    if not new:
        return
    for obj in new:
        prepare_create(APISERVICE, obj, namespace="", now=objects.now(), rng=objects.rng)
    # One transaction for all APIServices takes as long as the write of a single one.
    written = await objects.store.create_all(
        [(object_key(APISERVICE.directory, "", name_of(obj)), dump_json(obj)) for obj in new]
    )
    if written.done:
        objects.cache.wrote(written.revision)


async def _delete(objects: Objects, name: str) -> None:
    try:
        await objects.delete(APISERVICE, "", name, DeleteOptions())
    except StatusError as error:
        if error.code != 404:
            raise
