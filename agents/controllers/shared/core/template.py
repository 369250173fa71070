"""Pods from templates, and the hash that identifies a template; pure."""

from __future__ import annotations

import json
import zlib
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.emulator.kube.apimachinery.names import (
    MAX_GENERATED_BASE,
    NAME_ALPHABET,
    generate_name,
)
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import owner_reference

if TYPE_CHECKING:
    import random
    from collections.abc import Mapping

    from podwire.emulator.base.eras import HashStyle
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource

HASH_LABEL = "pod-template-hash"


def fnv32a(data: bytes) -> int:
    """FNV-1a, 32 bit (Go's hash/fnv New32a)."""
    value = 0x811C9DC5
    for byte in data:
        value = ((value ^ byte) * 0x01000193) & 0xFFFFFFFF
    return value


def safe_encode(text: str) -> str:
    """Encode without vowels, so that no words appear (apimachinery rand.SafeEncodeString)."""
    return "".join(NAME_ALPHABET[ord(char) % len(NAME_ALPHABET)] for char in text)


class TemplateHash(NamedTuple):
    """``label`` is the value of ``pod-template-hash``, ``name`` the end of a ReplicaSet's name."""

    label: str
    name: str


def template_hashes(
    template: Mapping[str, Any], collision_count: int | None = None, style: HashStyle = "encoded"
) -> TemplateHash:
    """The hash in the forms that it had over the years: until 2018, the label was a number."""
    canonical = _canonical(template, collision_count)
    if style == "adler":
        number = str(zlib.adler32(canonical))
        return TemplateHash(number, number)
    number = str(fnv32a(canonical))
    name = safe_encode(number)
    return TemplateHash(number if style == "number" else name, name)


def template_hash(template: Mapping[str, Any], collision_count: int | None = None) -> str:
    """The value of ``pod-template-hash``."""
    return template_hashes(template, collision_count).label


def _canonical(template: Mapping[str, Any], collision_count: int | None) -> bytes:
    """What a template's hash is made of.

    Upstream hashes a dump of its Go structs, whose layout differs by version; this hashes the
    template's canonical JSON, so equal templates have equal hashes and the form is the same.
    """
    canonical = json.dumps(normal(template), sort_keys=True, separators=(",", ":")).encode()
    if collision_count is not None:
        canonical += collision_count.to_bytes(8, "little")
    return canonical


def normal(template: Mapping[str, Any]) -> Object:
    """A template without its hash label and empty fields, for comparisons."""
    cleaned = _without_empty(template)
    found: Object = cleaned if isinstance(cleaned, dict) else {}
    meta = dict(found.get("metadata") or {})
    labels = {k: v for k, v in (meta.pop("labels", None) or {}).items() if k != HASH_LABEL}
    if labels:
        meta["labels"] = labels
    found.pop("metadata", None)
    return found | ({"metadata": meta} if meta else {})


def _without_empty(value: Any) -> Any:
    if isinstance(value, dict):
        pairs = ((key, _without_empty(item)) for key, item in value.items())
        return {key: item for key, item in pairs if item is not None and item != {} and item != []}
    if isinstance(value, list):
        return [_without_empty(item) for item in value]
    return value


def pod_from_template(
    owner: Mapping[str, Any],
    resource: Resource,
    template: Mapping[str, Any],
    rng: random.Random,
    *,
    stem: str = "",
) -> Object:
    """A new pod of ``owner``, named after it (or ``stem``) with five random characters.

    The name is final, so a repeated POST after a lost answer cannot make a second pod.
    """
    meta = template.get("metadata") or {}
    stem = stem or name_of(owner)
    metadata: Object = {
        "name": generate_name(f"{stem}-"[:MAX_GENERATED_BASE], rng),
        "generateName": f"{stem}-",
        "namespace": namespace_of(owner),
        "labels": dict(meta.get("labels") or {}),
        "ownerReferences": [owner_reference(owner, resource)],
    }
    if meta.get("annotations"):
        metadata["annotations"] = dict(meta["annotations"])
    if meta.get("finalizers"):
        metadata["finalizers"] = list(meta["finalizers"])
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": metadata,
        "spec": json.loads(json.dumps(template.get("spec") or {})),
    }
