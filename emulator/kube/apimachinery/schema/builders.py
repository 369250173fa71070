"""Short forms for the OpenAPI schemas of built-in CustomResourceDefinitions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def record(required: str = "", /, **properties: Object) -> Object:
    """Return the schema of an object; ``required`` has names that are separated by spaces."""
    schema: Object = {"type": "object", "properties": properties}
    return schema | {"required": required.split()} if required else schema


def array(item: Object) -> Object:
    """Return the schema of a list."""
    return {"type": "array", "items": item}


def number(low: int, high: int = (1 << 32) - 1) -> Object:
    """Return the schema of an integer in a closed range."""
    return {"type": "integer", "minimum": low, "maximum": high}


def choice(*values: str) -> Object:
    """Return the schema of a string with one of these values."""
    return {**TEXT, "enum": [*values]}


def checked(schema: Object, *rules_and_messages: str) -> Object:
    """Add CEL rules to a schema; each is followed by its message."""
    pairs = zip(rules_and_messages[::2], rules_and_messages[1::2], strict=True)
    rules = [{"rule": rule, "message": message} for rule, message in pairs]
    key = "x-kubernetes-validations"
    return schema | {key: [*schema.get(key, ()), *rules]}


OPAQUE: Final[Object] = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
TEXT: Final[Object] = {"type": "string"}
TEXTS: Final = array(TEXT)
SELECTOR: Final = record(
    matchLabels={"type": "object", "additionalProperties": TEXT},
    matchExpressions=array(record("key operator", key=TEXT, operator=TEXT, values=TEXTS)),
)
