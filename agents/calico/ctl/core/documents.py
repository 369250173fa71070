"""Reads and writes resources as YAML and JSON (pure)."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from podwire.agents.calico.resources.kinds import API_VERSION, KINDS
from podwire.agents.calico.resources.known_fields import unknown_fields
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamltext import repeated_key, syntax_error
from podwire.emulator.kube.apimachinery.fielderrors import dotted
from podwire.emulator.kube.manifests.collector import new_budget
from podwire.emulator.kube.manifests.cursor import ManifestError, TooLargeError
from podwire.emulator.kube.manifests.reader import Reader
from podwire.emulator.kube.manifests.scalars import json_key
from podwire.emulator.kube.manifests.writer.documents import CALICOCTL, write_yaml

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.agents.calico.resources.kinds import Resource
    from podwire.agents.calico.resources.known_fields import Path

# Cluster-specific metadata that ``get --export`` leaves out.
_OF_ONE_CLUSTER = ("namespace", "uid", "resourceVersion", "creationTimestamp")
# The fields whose value is a string that the user chooses, or a list of such strings.
_TEXT_FIELDS = frozenset(
    (
        *("name", "names", "namespace", "key"),
        *("tier", "profiles", "filters", "communities", "serviceAccountName"),
        *("node", "nodeName", "orchestrator", "workload", "pod", "containerID", "endpoint"),
        *("interface", "interfaceName", "ignoredInterfaces"),
    )
)
_TEXT_MAPS = ("labels", "labelsToApply", "annotations")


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
    return [_checked(value, f"document {number}", warn) for value, number in found]


def _checked(value: Any, where: str, warn: Callable[[str], None]) -> Resource:
    if not isinstance(value, dict):
        raise UsageError(f"{where}: expected a resource, found {type(value).__name__}")
    kind = value.get("kind")
    if not isinstance(kind, str) or not kind:
        raise UsageError(f"{where}: kind is missing")
    version = value.get("apiVersion")
    if version != API_VERSION or kind not in KINDS:
        raise UsageError(f"{where}: Unknown resource type ({kind}) and/or version ({version})")
    resource: Resource = _with_strings(value, (), lambda warning: warn(f"{where}: {warning}"))
    check_fields(resource, where)
    return resource


def _with_strings(value: Any, path: Path, warn: Callable[[str], None]) -> Any:
    """Convert booleans and numbers where a name or a label is expected, which kubectl does not.

    Source: projectcalico/go-yaml-wrapper yaml.go, ``convertToJSONableObject``.
    """
    if isinstance(value, dict):
        return {key: _with_strings(each, (*path, key), warn) for key, each in value.items()}
    if isinstance(value, list):
        return [_with_strings(each, (*path, index), warn) for index, each in enumerate(value)]
    if not isinstance(value, bool | int | float) or not _is_text(path):
        return value
    text = json_key(value)
    if isinstance(value, bool):
        warn(f'{dotted(path)} is a boolean and becomes "{text}"; quote it to keep its spelling')
    return text


def _is_text(path: Path) -> bool:
    """Return whether a path leads to a string that the user chooses."""
    keys = [each for each in path if isinstance(each, str)]
    return keys[-1] in _TEXT_FIELDS or (len(keys) > 1 and keys[-2] in _TEXT_MAPS)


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
