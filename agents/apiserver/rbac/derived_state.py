"""Keeps what is made of objects in step with the watch cache."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.apiserver.storage.cache import Bucket, Cache
    from podwire.agents.apiserver.storage.entries import Event
    from podwire.emulator.kube.apimachinery.objects import Object


def follow(
    cache: Cache, directory: str, put: Callable[[Object], None], drop: Callable[[str, str], None]
) -> None:
    """Call ``put`` for each object of a kind, now and when it changes.

    ``drop`` gets the namespace and name of one that is deleted.  Both are called before any request
    can read the change.
    """
    current: Bucket | None = None

    def deliver(event: Event | None) -> None:
        if event is None:
            return  # The cache is loaded again, and notifies after that.
        if event.after is None:
            _drop(event.last.key)
        else:
            put(event.after.obj)

    def _drop(key: str) -> None:
        namespace, _, name = key.rpartition("/")
        drop(namespace, name)

    def changed() -> None:
        nonlocal current
        bucket = cache.bucket(directory)
        if bucket is current:
            return
        if current is not None:
            for key in current.entries.keys() - bucket.entries.keys():
                _drop(key)
        current = bucket
        for entry in bucket.entries.values():
            put(entry.obj)
        cache.subscribe(bucket, deliver)

    cache.on_change[directory] = changed
