"""What the policy controller has to compare after changes; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.calico.kubecontrollers.core.mirroring import Source, kubernetes_node, source_of
from podwire.agents.calico.resources.kinds import namespace_of, resource_prefix, spec_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.agents.calico.store.datastore import KVPair

_ENDPOINTS: Final = resource_prefix("WorkloadEndpoint")
_NODES: Final = resource_prefix("Node")


class Changes:
    """The objects of Kubernetes that may differ from the datastore, and their keys in it."""

    def __init__(self) -> None:
        # True if objects may differ that ``take`` does not return.
        self.needs_full_sync = True
        self._due: dict[Source, None] = {}
        # The Kubernetes object that each datastore key depends on, and the reverse index.
        self._sources: dict[str, Source] = {}
        self._keys: dict[Source, dict[str, None]] = {}

    def note_source(self, source: Source) -> None:
        """Record that a Kubernetes object has changed."""
        self._due[source] = None

    def note_keys(self, items: Mapping[str, KVPair], keys: Iterable[str]) -> None:
        """Record that datastore keys were written or deleted; ``items`` has the new values."""
        for key in keys:
            if (former := self._sources.pop(key, None)) is not None:
                self._due[former] = None
                del self._keys[former][key]
                if not self._keys[former]:
                    del self._keys[former]
            kvp = items.get(key)
            if kvp is None:
                # One batch may both write and delete a key, which then has no former source.
                if (source := source_of(key)) is not None:
                    self._due[source] = None
            elif (source := _source(kvp)) is not None:
                self._sources[key] = source
                self._keys.setdefault(source, {})[key] = None
                self._due[source] = None

    def take(self) -> tuple[list[Source], list[str]]:
        """Return the objects to compare since the last call, and their datastore keys."""
        due, self._due = [*self._due], {}
        return due, [key for source in due for key in self._keys.get(source, ())]


def _source(kvp: KVPair) -> Source | None:
    """Return the Kubernetes object that a resource depends on; None without one or if malformed."""
    try:
        if kvp.key.startswith(_NODES):
            return Source("Node", "", kubernetes_node(kvp.value))
        if kvp.key.startswith(_ENDPOINTS):
            return Source("Pod", namespace_of(kvp.value), str(spec_of(kvp.value).get("pod") or ""))
    except AttributeError, KeyError, TypeError:
        return None
    return source_of(kvp.key)
