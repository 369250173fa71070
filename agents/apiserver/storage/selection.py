"""Label and field selection, in chunks so that a long list does not block the event loop."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery import fieldselector, labels
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.apimachinery.status import bad_request

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Sequence

    from podwire.agents.apiserver.storage.entries import Entry
    from podwire.emulator.kube.apimachinery.options import ListOptions
    from podwire.emulator.kube.apimachinery.resources import ResourceType

# Objects and stored bytes per chunk: 5 to 20 ms of selecting, converting and encoding.
PART_OBJECTS: Final = 50
PART_BYTES: Final = 256 * 1024
_NAME: Final = "metadata.name"


class Selection(NamedTuple):
    """The namespace and the selectors of a request."""

    resource: ResourceType
    # What the keys of selected entries begin with: "NAMESPACE/", or "" for all.
    prefix: str
    labels: labels.Selector
    fields: fieldselector.FieldSelector

    @classmethod
    def parse(
        cls, resource: ResourceType, namespace: str, name: str, options: ListOptions
    ) -> Selection:
        """Parse the selectors; raises StatusError 400 for an invalid one."""
        prefix = f"{namespace}/" if namespace else ""
        try:
            by_label = labels.parse(options.label_selector)
            known = fieldselector.selectable_fields(resource, {})
            by_field = fieldselector.parse(options.field_selector, known)
        except labels.SelectorError as error:
            raise bad_request(str(error)) from None
        if name:
            term = fieldselector.FieldTerm(_NAME, True, name)
            if by_field.terms and term not in by_field.terms:
                raise bad_request("fieldSelector metadata.name doesn't match requested name")
            by_field = fieldselector.FieldSelector((*by_field.terms, term))
        if (alias := resource.alias) is not None:
            terms = (
                each._replace(value=alias.shown_name(each.value)) if each.field == _NAME else each
                for each in by_field.terms
            )
            by_field = fieldselector.FieldSelector(tuple(terms))
        return cls(resource, prefix, by_label, by_field)

    def matches(self, entry: Entry) -> bool:
        """Whether the request selects this object."""
        if self.prefix and not entry.key.startswith(self.prefix):
            return False
        if self.labels.requirements:
            found = dig(entry.obj, "metadata", "labels")
            if (implied := self.resource.strategy.implied_labels) is not None:
                found = implied(entry.obj) | (found or {})
            if not self.labels.matches(found):
                return False
        if not self.fields.terms:
            return True
        fields = entry.fields(self.resource)
        if (alias := self.resource.alias) is not None:
            fields = {**fields, _NAME: alias.shown_name(fields[_NAME])}
        return self.fields.matches(fields)

    @property
    def is_single(self) -> bool:
        """Whether one object is meant, which upstream reads by its key and never in pages."""
        is_named = any(term.field == _NAME and term.equal for term in self.fields.terms)
        return is_named and bool(self.prefix or not self.resource.namespaced)

    @property
    def selects(self) -> bool:
        """Whether a label or field selector narrows the list."""
        return bool(self.labels.requirements or self.fields.terms)


async def in_parts(entries: Sequence[Entry]) -> AsyncIterator[Sequence[Entry]]:
    """Yield a list in chunks, and let other tasks run between them."""
    begin = size = 0
    for end, entry in enumerate(entries, 1):
        size += len(entry.value)
        if size >= PART_BYTES or end - begin >= PART_OBJECTS:
            yield entries[begin:end]
            begin, size = end, 0
            await asyncio.sleep(0)
    if begin < len(entries):
        yield entries[begin:]


async def select(entries: Sequence[Entry], matches: Callable[[Entry], bool]) -> list[Entry]:
    """Return the entries that match."""
    found: list[Entry] = []
    async for part in in_parts(entries):
        found += filter(matches, part)
    return found
