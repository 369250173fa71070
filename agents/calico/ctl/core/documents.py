"""Reads and writes resources as YAML and JSON (pure)."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from podwire.agents.calico.resources.kinds import API_VERSION, KINDS
from podwire.agents.calico.resources.known_fields import unknown_fields
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamltext import repeated_key, syntax_error
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.manifests.collector import new_budget
from podwire.emulator.kube.manifests.cursor import ManifestError, TooLargeError
from podwire.emulator.kube.manifests.reader import Reader
from podwire.emulator.kube.manifests.writer.documents import CALICOCTL, write_yaml

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.agents.calico.resources.kinds import Resource

# Cluster-specific metadata that ``get --export`` leaves out.
_OF_ONE_CLUSTER = ("namespace", "uid", "resourceVersion", "creationTimestamp")


def read_documents(text: str, warn: Callable[[str], None]) -> list[Resource]:
    """Return every resource of a file, as kubectl reads it; a key must not have two values.

    Raises UsageError that names the invalid document and its error.
    """
    reader = Reader(text, new_budget())
    try:
        found = [(entry.value, reader.document_number) for entry in reader.entries()]
    except TooLargeError as error:
        raise UsageError(f"yaml: {error}") from None
    except ManifestError as error:
        raise UsageError(f"yaml: {syntax_error(text) or error}") from None
    if reader.warnings.found and (problem := repeated_key(text)):
        raise UsageError(f"yaml: {problem}")
    for place, warning in reader.warnings.found:
        warn(f"{place}: {warning}")
    return [_checked(value, f"document {number}") for value, number in found]


def _checked(value: Any, where: str) -> Resource:
    if not isinstance(value, dict):
        raise UsageError(f"{where}: expected a resource, found {type(value).__name__}")
    kind = value.get("kind")
    if not isinstance(kind, str) or not kind:
        raise UsageError(f"{where}: kind is missing")
    version = value.get("apiVersion")
    if version != API_VERSION or kind not in KINDS:
        raise UsageError(f"{where}: Unknown resource type ({kind}) and/or version ({version})")
    for field in ("name", "namespace"):
        if isinstance(dig(value, "metadata", field), bool):
            raise UsageError(
                f"{where}: metadata.{field} must be a string, not a boolean; put it in quotes"
            )
    check_fields(value, where)
    return value


def check_fields(resource: Resource, where: str) -> None:
    """UsageError for a resource without a name, or with unknown fields.

    calicoctl's decoder is as strict.
    """
    metadata = resource.get("metadata")
    if not isinstance(metadata, dict) or not isinstance(metadata.get("name"), str):
        raise UsageError(f"{where}: {resource.get('kind')}: metadata.name is missing")
    unknown = unknown_fields(resource)
    if unknown:
        names = ", ".join(f'"{name}"' for name in unknown)
        fields = "fields" if len(unknown) > 1 else "field"
        raise UsageError(
            f"{where}: {resource.get('kind')} {metadata['name']}: unknown {fields} {names}"
        )


def as_list(kind: str, resources: Sequence[Resource]) -> Resource:
    """The list object for the results of ``get KIND``."""
    newest = max((int(each["metadata"].get("resourceVersion", 0)) for each in resources), default=0)
    return {
        "kind": f"{kind}List",
        "apiVersion": API_VERSION,
        "metadata": {"resourceVersion": str(newest)},
        "items": list(resources),
    }


def exported(resource: Resource) -> Resource:
    """A resource without the metadata that is specific to its cluster."""
    metadata = {
        key: value for key, value in resource["metadata"].items() if key not in _OF_ONE_CLUSTER
    }
    return {**resource, "metadata": {**metadata, "creationTimestamp": None}}


def to_yaml(resources: Sequence[Resource]) -> str:
    """One resource, or a list of several, formatted as by Go's encoder."""
    value = resources[0] if len(resources) == 1 else list(resources)
    return write_yaml(value, CALICOCTL)


def to_json(resources: Sequence[Resource]) -> str:
    """One resource, or a list of several."""
    value = resources[0] if len(resources) == 1 else list(resources)
    return json.dumps(value, indent=2, ensure_ascii=False) + "\n"
