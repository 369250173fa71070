"""The text of ``kubectl explain``, from an OpenAPI v3 document."""

from __future__ import annotations

import itertools
import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.jsonpath import shown
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.userland.shell.commands.kubectl.core.tabwriter import escaped

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.emulator.kube.client.resource import Resource

    Schema = Mapping[str, Any]
    # The references that lead to a schema; types may contain themselves.
    Ancestors = tuple[str, ...]

WIDTH: Final = 80
# A list of fields shows only the first values of an enumeration.
LISTED_VALUES: Final = 4
# A pod has about 1,200 fields; a few types that refer to each other can expand to any number.
MAX_FIELDS: Final = 50_000
_KIND_KEY: Final = "x-kubernetes-group-version-kind"
# Blanks and the word after them; a no-break space belongs to its word.
_WORD: Final = re.compile(r"([^\S\xa0]*)([\S\xa0]*)")


def explain(
    document: Schema, resource: Resource, path: Sequence[str], *, levels: int | None
) -> str:
    """Describe a kind, or its field at ``path``; raises UsageError.

    With ``levels``, list so many levels of fields (0 for all) without their descriptions.
    """
    schemas = _Schemas(dig(document, "components", "schemas") or {})
    schema = schemas.of_kind(resource)
    text = f"GROUP:      {resource.group}\n" if resource.group else ""
    text += f"KIND:       {resource.kind}\nVERSION:    {resource.version}\n\n"
    for name in path:
        fields = (each["properties"] for each, _ in schemas.parts(schema) if "properties" in each)
        field = next((each[name] for each in fields if name in each), None)
        if field is None:
            raise UsageError(f'field "{name}" does not exist')
        schema = field
    if path:
        text += f"FIELD: {path[-1]} <{schemas.type_name(schema)}>\n"
        if values := _values(schema):
            text += "\n    ".join(("ENUM:", *values))
        text += "\n\n"
    descriptions = (each.get("description") for each, _ in schemas.parts(schema))
    description = "".join(f"{each}\n" for each in descriptions if each) or "<empty>"
    text += "DESCRIPTION:\n" + _paragraph(description, 4)
    text += _external_docs(schemas.resolve(schema), 0, 4)
    entries = list(itertools.islice(schemas.field_list(schema, levels), MAX_FIELDS + 1))
    if len(entries) > MAX_FIELDS:
        raise UsageError(f"there are more than {MAX_FIELDS} fields; set --max-depth")
    return escaped(text + ("FIELDS:\n" if entries else "") + "".join(entries) + "\n")


class _Schemas:
    """The named schemas of one document."""

    def __init__(self, by_name: Mapping[str, Schema]) -> None:
        self._by_name = by_name

    def of_kind(self, resource: Resource) -> Schema:
        wanted = {"group": resource.group, "version": resource.version, "kind": resource.kind}
        for schema in self._by_name.values():
            if wanted in schema.get(_KIND_KEY, ()):
                return schema
        name = f"{resource.group}/{resource.version}, Resource={resource.plural}"
        raise UsageError(f"GVR ({name}) not found in OpenAPI schema")

    def resolve(self, schema: Schema) -> Schema:
        return self._by_name.get(schema.get("$ref", "").rpartition("/")[2], schema)

    def parts(
        self, schema: Schema, ancestors: Ancestors = ()
    ) -> Iterator[tuple[Schema, Ancestors]]:
        """Yield a schema, those that it combines, and those of its items or values."""
        if reference := schema.get("$ref"):
            if reference in ancestors:
                return
            ancestors = (*ancestors, reference)
        schema = self.resolve(schema)
        yield schema, ancestors
        inner = (*schema.get("allOf", ()), schema.get("items"), schema.get("additionalProperties"))
        for each in inner:
            if isinstance(each, dict):
                yield from self.parts(each, ancestors)

    def type_name(self, schema: Schema) -> str:
        """Return a name such as ``string``, ``[]Container`` or ``map[string]Quantity``."""
        for key, prefix in (("items", "[]"), ("additionalProperties", "map[string]")):
            if schema.get(key) and isinstance(schema[key], dict):
                return prefix + self.type_name(schema[key])
        if len(schema.get("allOf", ())) == 1 and not schema.get("properties"):
            return self.type_name(schema["allOf"][0])
        name = self.resolve(schema).get("type") or "object"
        if name != "object":
            return str(name)
        return re.split("[./]", schema.get("$ref", ""))[-1] or "Object"

    def field_list(
        self, schema: Schema, levels: int | None, level: int = 1, ancestors: Ancestors = ()
    ) -> Iterator[str]:
        """Yield the text of each field."""
        indent = 2 * level
        for part, references in self.parts(schema, ancestors):
            for name, field in sorted(part.get("properties", {}).items()):
                text = f"{' ' * indent}{name}\t<{self.type_name(field)}>"
                text += " -required-\n" if name in part.get("required", ()) else "\n"
                if values := _values(field):
                    more = ", ...." if len(values) > LISTED_VALUES else ""
                    text += f"{' ' * indent}enum: {', '.join(values[:LISTED_VALUES])}{more}\n"
                if levels is None:
                    text += _paragraph(field.get("description") or "<no description>", indent + 2)
                    text += _external_docs(field, indent + 2, indent + 4) + "\n"
                yield text
                if levels is not None and level != levels:
                    yield from self.field_list(field, levels, level + 1, references)


def _values(schema: Schema) -> list[str]:
    return [shown(value) or '""' for value in schema.get("enum") or ()]


def _external_docs(schema: Schema, title_indent: int, indent: int) -> str:
    if not (docs := schema.get("externalDocs")):
        return ""
    text = f"\n{' ' * title_indent}EXTERNAL DOCS:\n"
    if docs.get("description"):
        text += _paragraph(docs["description"], indent)
    if docs.get("url"):
        text += f"{' ' * indent}URL: {docs['url']}\n"
    return text


def _paragraph(text: str, indent: int) -> str:
    lines = (part for line in text.split("\n") for part in _wrap(line, WIDTH - indent))
    return "".join(f"{' ' * indent}{line}\n" for line in lines)


def _wrap(text: str, width: int) -> list[str]:
    """Break a line between words; unlike ``textwrap``, keep tabs and the blanks that fit."""
    lines = [""]
    for blanks, word in _WORD.findall(text):
        if len(lines[-1]) + len(blanks) + min(len(word), width - 1) <= width:
            lines[-1] += blanks + word
        elif word:
            lines.append(word)
    return lines
