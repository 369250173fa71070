"""The representations of objects in responses: the object, a Table, or only its metadata."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.protocol.negotiate import JSON
from podwire.agents.apiserver.storage.selection import in_parts
from podwire.emulator.kube.apimachinery.convert import from_storage
from podwire.emulator.kube.apimachinery.objects import dump_json
from podwire.emulator.kube.apimachinery.status import bad_request
from podwire.emulator.kube.apimachinery.table import TableOptions, partial_metadata, rows, table

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from podwire.agents.apiserver.protocol.negotiate import Accepted
    from podwire.agents.apiserver.storage.entries import Entry, Event
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType

META: Final = "meta.k8s.io"
METADATA_KINDS: Final = frozenset(
    (kind, META, version)
    for kind in ("PartialObjectMetadata", "PartialObjectMetadataList")
    for version in ("v1", "v1beta1")
)
ALL_KINDS: Final = METADATA_KINDS | {("Table", META, "v1"), ("Table", META, "v1beta1")}


class Form:
    """The representation that one request asks for."""

    def __init__(
        self,
        resource: ResourceType,
        accepted: Accepted,
        now: Callable[[], float],
        include: str = "",
    ) -> None:
        """``include`` is what the rows of a Table have of their objects."""
        self.resource = resource
        self.accepted = accepted
        self._now = now
        self._gv = resource.group_version
        self._head = b'{"kind":"%b","apiVersion":"%b",' % (
            resource.kind.encode(),
            self._gv.encode(),
        )
        include = include or "Metadata"
        if include not in ("Metadata", "Object", "None"):
            raise bad_request(f'unrecognized includeObject value: "{include}"')
        self._options = TableOptions(include, True, accepted.version or "v1")
        # None if a client gets the fields as they are stored.
        self._convert = None if resource.from_storage is None else self.convert

    @property
    def content_type(self) -> str:
        """The Content-Type of an answer in this form."""
        return self.accepted.media

    async def prepare(self, entries: Iterable[Entry]) -> None:
        """Have objects ready for ``many``, ``line`` and ``added`` where a webhook converts them."""
        if self.resource.prepare is not None:
            await self.resource.prepare([entry.obj for entry in entries])

    def convert(self, obj: Object) -> Object:
        """The version this client asked for."""
        return from_storage(self.resource, obj)

    def one(self, obj: Object) -> Any:
        """A single object (already in the client's version) in this form."""
        if self.accepted.kind == "Table":
            return self._table([obj], obj["metadata"].get("resourceVersion"))
        if self.accepted.kind:
            return partial_metadata(obj, self.accepted.version)
        return obj

    def listed(self, objects: list[Object]) -> Object:
        """A list of objects that are not stored, in this form."""
        if self.accepted.kind == "Table":
            return self._table(objects, None)
        if version := self.accepted.version:
            shown = [partial_metadata(obj, version) for obj in objects]
            head = {"kind": self.accepted.kind, "apiVersion": f"{META}/{version}"}
            return {**head, "metadata": {}, "items": shown}
        kind = f"{self.resource.kind}List"
        return {"kind": kind, "apiVersion": self._gv, "metadata": {}, "items": objects}

    def _table(self, objects: list[Object], version: str | None) -> Object:
        """Return a Table; of those in one watch, only the first has the column headers."""
        options, self._options = self._options, self._options._replace(headers=False)
        metadata = {"resourceVersion": version} if version else {}
        return table(self.resource.printer, objects, self._now(), metadata, options)

    def stored(self, entry: Entry) -> bytes | None:
        """Return an object's cached JSON; None if this form needs a conversion or is not JSON."""
        if self.accepted.kind or self._convert is not None or self.accepted.media != JSON:
            return None
        return b"%b%b}\n" % (self._head, entry.body(self._gv, None))

    async def many(self, entries: Sequence[Entry], metadata: Object) -> bytes:
        """A list in this form, as JSON with its newline."""
        kind, version, now = self.accepted.kind, self.accepted.version, self._now()
        printer = self.resource.printer
        if kind == "Table":
            empty = table(printer, [], now, metadata, self._options)

            def encode(part: Sequence[Entry]) -> bytes:
                objects = [self.convert(entry.obj) for entry in part]
                return dump_json(rows(printer, objects, now, self._options))[1:-1]

        elif kind == "PartialObjectMetadataList":
            api_version = f"{META}/{version}"
            empty = {"kind": kind, "apiVersion": api_version, "metadata": metadata, "items": []}

            def encode(part: Sequence[Entry]) -> bytes:
                objects = [self.convert(e.obj) if self.resource.alias else e.obj for e in part]
                return dump_json([partial_metadata(obj, version) for obj in objects])[1:-1]

        else:
            # The items of a built-in kind leave out their kind and version.
            head = b"{" if self.resource.schema else self._head
            empty = {
                "kind": f"{self.resource.kind}List",
                "apiVersion": self._gv,
                "metadata": metadata if self.resource.schema else {"continue": "", **metadata},
                "items": [],
            }

            def encode(part: Sequence[Entry]) -> bytes:
                return b",".join(b"%b%b}" % (head, e.body(self._gv, self._convert)) for e in part)

        items = [encode(part) async for part in in_parts(entries)]
        return dump_json(empty).removesuffix(b"]}") + b",".join(items) + b"]}\n"

    def line(self, kind: str, event: Event) -> bytes:
        """A watch event."""
        if self.accepted.kind:
            return self._special(kind, self.convert(event.shown(kind).obj))
        return event.line(kind, self._gv, self._head, self._convert)

    def added(self, entry: Entry) -> bytes:
        """Return the ADDED event for an object that existed before the watch began."""
        if self.accepted.kind:
            return self._special("ADDED", self.convert(entry.obj))
        body = entry.body(self._gv, self._convert)
        return b'{"type":"ADDED","object":%b%b}}\n' % (self._head, body)

    def _special(self, kind: str, obj: Object) -> bytes:
        return dump_json({"type": kind, "object": self.one(obj)}) + b"\n"

    def bookmark(self, revision: int, annotations: dict[str, str] | None) -> bytes:
        """A BOOKMARK line."""
        meta: Object = {"resourceVersion": str(revision), "creationTimestamp": None}
        if annotations:
            meta["annotations"] = annotations
        obj: Object = {
            "kind": self.resource.kind,
            "apiVersion": self._gv,
            "metadata": meta,
        }
        if self.accepted.kind == "Table":
            obj = self._table([], str(revision))
            if annotations:
                obj["rows"] = [{"cells": [], "object": {
                    "kind": "PartialObjectMetadata", "apiVersion": f"{META}/v1", "metadata": meta,
                }}]  # fmt: skip
        elif self.accepted.kind:
            obj = {**obj, "kind": "PartialObjectMetadata",
                   "apiVersion": f"{META}/{self.accepted.version}"}  # fmt: skip
        return dump_json({"type": "BOOKMARK", "object": obj}) + b"\n"
