"""Compares the fields that a test's mapping states with those of a running cluster (pure)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from podwire.cluster.spec.cluster_file import parse_cluster_file
from podwire.cluster.spec.options import DEFAULTS, ClusterOptions
from podwire.testing.given_file import GivenFile, merge_fields

FieldPath = tuple[str, ...]

# The field of the cluster file that each option overrides.
_OPTION_FIELDS: Final[dict[str, FieldPath]] = {
    "nodes": ("nodes",),
    "network": ("network", "type"),
    "pod_cidr": ("network", "podCIDR"),
    "dns": ("dns",),
    "era": ("era",),
    "rbac": ("rbac",),
    "control_traffic": ("controlTraffic",),
    "clients": ("clients",),
    "zones": ("zones",),
    "system_pods": ("systemPods",),
    "install_network": ("installNetwork",),
    "timings": ("timings",),
    "images": ("images",),
    "racks": ("racks",),
    "ip_family": ("ipFamily",),
    "topology": ("topology",),
}


def stated_fields(options: ClusterOptions) -> dict[FieldPath, Any]:
    """Return the values that a cluster file and its options set, without any defaults."""
    return dict(_leaves(_file_with(options, [*_OPTION_FIELDS]), ()))


def with_field(options: ClusterOptions, path: FieldPath, value: object) -> ClusterOptions:
    """Set a field.  An option that would override it moves into the file first."""
    moved = [name for name, field in _OPTION_FIELDS.items() if path[: len(field)] == field]
    fields = merge_fields(_file_with(options, moved), _nested(path, value))
    defaults = {name: DEFAULTS[name] for name in moved}
    if "nodes" in moved:
        defaults["changed_nodes"] = ()
    return options._replace(text=GivenFile.of(fields).inline, **defaults)


def _file_with(options: ClusterOptions, names: list[str]) -> dict[str, Any]:
    fields = merge_fields({}, parse_cluster_file(options.text))
    for name in names:
        if (value := getattr(options, name)) != DEFAULTS[name]:
            fields = merge_fields(fields, _nested(_OPTION_FIELDS[name], value))
    return fields


def _nested(path: FieldPath, value: object) -> dict[str, Any]:
    return {path[0]: _nested(path[1:], value) if path[1:] else value}


def _leaves(value: object, path: FieldPath) -> Iterator[tuple[FieldPath, Any]]:
    if isinstance(value, Mapping):
        for name, each in value.items():
            yield from _leaves(each, (*path, name))
    elif value is not None:
        yield path, value
