"""Cached object versions and change events, decoded and encoded lazily and at most once."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.fieldselector import selectable_fields
from podwire.emulator.kube.apimachinery.objects import dump_json, parse_json
from podwire.emulator.kube.apimachinery.status import internal

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType

# The prefix of nearly all stored objects.
_BEGINNING: Final = re.compile(rb"""\{(?:"(?:kind|apiVersion)":"[^"\\]*",){2}"metadata":\{(?=")""")


class Entry:
    """One version of one object; decoded when first needed, encoded once per API version."""

    __slots__ = ("_bodies", "_fields", "_obj", "key", "revision", "value")

    def __init__(self, key: str, value: bytes, revision: int, obj: Object | None = None) -> None:
        """``obj`` is what decoding the value would give, with the resourceVersion."""
        self.key = key
        self.value = value
        self.revision = revision
        self._obj = obj
        self._bodies: dict[str, bytes] | None = None
        # With the function that has selected them, which differs between a definition's versions.
        self._fields: tuple[object, dict[str, str]] | None = None

    @property
    def obj(self) -> Object:
        """The object with its resourceVersion; not to be changed by the caller."""
        if self._obj is None:
            obj = decode(self.value)
            if obj is None:
                raise internal(
                    f"unable to decode {self.key}: the value in etcd is not an object; repair or "
                    "delete the key"
                )
            obj.setdefault("metadata", {})["resourceVersion"] = str(self.revision)
            self._obj = obj
        return self._obj

    def is_known_as(self, obj: Object) -> bool:
        """Whether it is decoded and equal; objects that share their parts are compared quickly."""
        return self._obj is not None and self._obj == obj

    def fields(self, resource: ResourceType) -> dict[str, str]:
        """The fields a field selector may name."""
        select = resource.strategy.selectable_fields
        if self._fields is None or self._fields[0] is not select:
            self._fields = select, selectable_fields(resource, self.obj)
        return self._fields[1]

    def body(self, form: str, convert: Callable[[Object], Object] | None) -> bytes:
        """JSON of the members after kind and apiVersion, without braces.

        ``form`` is the key under which the result is cached.  Without ``convert`` the result is as
        stored, and mostly needs no decoding.
        """
        if self._bodies is None:
            self._bodies = {}
        found = self._bodies.get(form)
        if found is None:
            found = self._stored_body() if convert is None else None
        if found is None:
            obj = self.obj if convert is None else convert(self.obj)
            rest = {k: v for k, v in obj.items() if k not in ("kind", "apiVersion")}
            found = dump_json(rest)[1:-1]
        self._bodies[form] = found
        return found

    def _stored_body(self) -> bytes | None:
        """The stored bytes with the resourceVersion; None if its place is not known."""
        begins = _BEGINNING.match(self.value)
        if begins is None or b'"resourceVersion"' in self.value:
            return None
        rest = self.value[begins.end() : -1]
        return b'"metadata":{"resourceVersion":"%d",%b' % (self.revision, rest)

    def forget(self) -> None:
        """Keep only the stored bytes; the rest is made again if it is needed."""
        self._obj = self._fields = self._bodies = None

    def at(self, revision: int) -> Entry:
        """The same object at another revision (the last state in a DELETED event)."""
        return Entry(self.key, self.value, revision)


def decode(value: bytes) -> Object | None:
    """The object in a stored value, None if it is not a JSON object."""
    try:
        obj = parse_json(value)
    except ValueError, RecursionError:
        return None
    if not isinstance(obj, dict) or not isinstance(obj.get("metadata", {}), dict):
        return None
    return obj


class Event:
    """A change of one object: ``before`` is None for a new one, ``after`` None for a deletion."""

    __slots__ = ("_lines", "after", "before", "last", "revision")

    def __init__(self, before: Entry | None, after: Entry | None, revision: int) -> None:
        self.before = before
        self.after = after
        self.revision = revision
        # ``last`` is the new state, or for a deletion the final state at the deletion's revision.
        if after is not None:
            self.last = after
        else:
            assert before is not None
            self.last = before.at(revision)
        self._lines: dict[tuple[str, str], bytes] | None = None

    def forget(self) -> None:
        """Keep only the stored bytes of what exists no longer."""
        self._lines = None
        if self.before is not None:
            self.before.forget()
        if self.after is None:
            self.last.forget()

    def shown(self, kind: str) -> Entry:
        """The state to send: the former one if the object has left the watcher's selection."""
        if kind == "DELETED" and self.after is not None and self.before is not None:
            return self.before.at(self.revision)
        return self.last

    def line(
        self, kind: str, form: str, head: bytes, convert: Callable[[Object], Object] | None
    ) -> bytes:
        """The watch line, made once per event type and API version."""
        if self._lines is None:
            self._lines = {}
        found = self._lines.get((kind, form))
        if found is None:
            body = self.shown(kind).body(form, convert)
            found = b'{"type":"%b","object":%b%b}}\n' % (kind.encode(), head, body)
            self._lines[kind, form] = found
        return found
