"""What the policy controller has to compare after changes; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.calico.kubecontrollers.core.mirroring import kubernetes_node
from podwire.agents.calico.resources.kinds import namespace_of, resource_prefix, spec_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.agents.calico.store.datastore import KVPair

# Namespace and name of a pod, or "" and the name of a Node.
Owner = tuple[str, str]

_ENDPOINTS: Final = resource_prefix("WorkloadEndpoint")
_NODES: Final = resource_prefix("Node")


class Changes:
    """The pods and Nodes whose labels may differ, and their keys in the datastore."""

    def __init__(self) -> None:
        # True if more than those may differ.
        self.needs_full_sync = True
        self._due: dict[Owner, None] = {}
        self._owners: dict[str, Owner] = {}
        self._keys: dict[Owner, dict[str, None]] = {}

    def note_owner(self, owner: Owner) -> None:
        """A pod or Node of Kubernetes has changed."""
        self._due[owner] = None

    def note_keys(self, items: Mapping[str, KVPair], keys: Iterable[str]) -> None:
        """Keys of the datastore were written or deleted."""
        for key in keys:
            if not key.startswith((_ENDPOINTS, _NODES)):
                self.needs_full_sync = True
                continue
            if (former := self._owners.pop(key, None)) is not None:
                del self._keys[former][key]
                if not self._keys[former]:
                    del self._keys[former]
            kvp = items.get(key)
            if kvp is not None and (owner := _owner_of(kvp)) is not None:
                self._owners[key] = owner
                self._keys.setdefault(owner, {})[key] = None
                self._due[owner] = None

    def take(self) -> tuple[list[Owner], list[str]]:
        """Those that have changed since the last call, and their keys."""
        due, self._due = [*self._due], {}
        return due, [key for owner in due for key in self._keys.get(owner, ())]


def _owner_of(kvp: KVPair) -> Owner | None:
    """None for a value that is no such resource: any client may write to etcd."""
    try:
        if kvp.key.startswith(_NODES):
            return "", kubernetes_node(kvp.value)
        return namespace_of(kvp.value), str(spec_of(kvp.value).get("pod") or "")
    except AttributeError, KeyError, TypeError:
        return None
