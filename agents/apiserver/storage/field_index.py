"""Finds the cached objects that have one value in a field, such as the pods of a node."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from podwire.agents.apiserver.storage.cache import Cache
    from podwire.agents.apiserver.storage.entries import Entry, Event
    from podwire.emulator.kube.apimachinery.resources import ResourceType


class FieldIndexes:
    """An index is built on first use, and follows the cache until that is reloaded."""

    def __init__(self, cache: Cache) -> None:
        self._cache = cache
        # By directory and field, which the kinds limit; then by value and key.
        self._indexes: dict[tuple[str, str], dict[str, dict[str, Entry]]] = {}

    def find(self, resource: ResourceType, field: str, value: str) -> list[Entry]:
        index = self._indexes.get((resource.directory, field))
        if index is None:
            index = self._indexes[resource.directory, field] = self._build(resource, field)
        return [*index.get(value, {}).values()]

    def _build(self, resource: ResourceType, field: str) -> dict[str, dict[str, Entry]]:
        index: dict[str, dict[str, Entry]] = {}

        def add(entry: Entry) -> None:
            index.setdefault(entry.fields(resource).get(field, ""), {})[entry.key] = entry

        def deliver(event: Event | None) -> None:
            if event is None:
                self._indexes.pop((resource.directory, field), None)
                return
            if event.before is not None:
                value = event.before.fields(resource).get(field, "")
                del index[value][event.before.key]
                if not index[value]:
                    del index[value]
            if event.after is not None:
                add(event.after)

        bucket = self._cache.bucket(resource.directory)
        for entry in bucket.entries.values():
            add(entry)
        self._cache.subscribe(bucket, deliver)
        return index
