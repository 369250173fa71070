"""Deduplicates the common parts of objects that were created from one template."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.client.informer import drop_managed_fields

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

# Owners whose last object is remembered.  A node has pods of few workloads at a time, and what is
# remembered for longer than its pods live is 10 KB each.
MAX_OWNERS: Final = 8


class SharedParts:
    """A transform for informers: an object takes equal parts from the last one of its owner.

    The parts of an informer's objects must not be changed, as always.
    """

    def __init__(self) -> None:
        self._last: dict[str, Object] = {}

    def __call__(self, obj: Object) -> Object:
        obj = drop_managed_fields(obj)
        owners = obj["metadata"].get("ownerReferences") or ({"uid": ""},)
        uid = str(owners[0].get("uid"))
        shared: Object = share(obj, self._last.pop(uid, None))
        self._last[uid] = shared
        if len(self._last) > MAX_OWNERS:
            del self._last[next(iter(self._last))]
        return shared


def share(new: Any, known: Any) -> Any:
    """``new`` with the parts of ``known`` that are equal, and with interned keys.

    Both are JSON of the same kind of object, so that equal values have equal types.
    """
    if isinstance(new, dict):
        if new == known:
            return known
        part_of = (known if isinstance(known, dict) else {}).get
        shared: Object = {}
        for key, value in new.items():
            part = part_of(key)
            # Most values are texts: a call for each would take longer than all the rest.
            if isinstance(value, str):
                shared[sys.intern(key)] = part if part == value else value
            else:
                shared[sys.intern(key)] = share(value, part)
        return shared
    if isinstance(new, list):
        if new == known:
            return known
        items = known if isinstance(known, list) else []
        return [
            share(value, items[index] if index < len(items) else None)
            for index, value in enumerate(new)
        ]
    return known if isinstance(new, str) and new == known else new
