"""Compares the arguments of ``Cluster`` that a test asks for with a running cluster (pure)."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING, Any, Final

from podwire.agents import networks
from podwire.cluster.spec.cluster_file import read_spec
from podwire.cluster.spec.options import ClusterOptions
from podwire.emulator.base.errors import UsageError
from podwire.testing.attached.stated_fields import stated_fields, with_field

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

# A test cannot depend on these attributes of a cluster file.
_INCIDENTAL: Final = (
    "name",
    "is_open",
    "is_rbac_implied",
    "etcd_endpoints",
    "etcd_access",
    "kubernetes",
)
# Messages name these without their values.
_LONG_ARGUMENTS: Final = {"text": "the cluster file", "topology": "the topology"}


def mismatches(
    wanted: Mapping[str, Any],
    status: ClusterStatus,
    has_dns: bool,
    started_with: ClusterOptions | None,
    *,
    is_mapping: bool = False,
    is_permissive: bool = False,
) -> list[str]:
    """Return why a cluster does not satisfy each argument; ``text`` stands for ``file``.

    Only ``podwire up`` stores the options that a cluster was ``started_with``.  Raises UsageError
    for invalid arguments.  A file describes a whole cluster, but if the text ``is_mapping``, it
    demands only the fields that it states.  A cluster that ``is_permissive`` has the binding that
    allows everything, so it counts as ``rbac=False``.
    """
    actual: dict[str, Any] = {
        "name": status["name"],
        "nodes": len(status["nodes"]),
        "network": status["network"],
        "ip_family": status.get("ip_family", "ipv4"),
        "clients": sum(each["name"] != "laptop" for each in status["clients"]),
        "dns": has_dns,
        "kubernetes": status["controlplane"].get("kubernetes", ""),
    }
    spec = None if started_with is None else read_spec(started_with)
    if spec is not None:
        if is_permissive:  # as a cluster that an earlier release has stored can be
            spec = dataclasses.replace(spec, rbac=False)
        actual |= {"rbac": spec.rbac, "system_pods": spec.system_pods}
        actual["install_network"] = spec.installs_network
    if started_with is not None and isinstance(started_with.network, networks.NetworkFile):
        actual["network"] = started_with.network
    if wanted.get("network") is not None:
        wanted = {**wanted, "network": networks.from_argument(wanted["network"])}
    found = []
    for name, value in wanted.items():
        asked = _LONG_ARGUMENTS.get(name) or f"{name}={value!r}"
        if name in actual:
            if value != actual[name]:
                found.append(f"{asked}: it has {name}={actual[name]!r}")
        elif started_with is None or spec is None:
            found.append(
                f"{asked}: for separately started components, only {', '.join(actual)} can be "
                "checked"
            )
        elif name == "text" and is_mapping:
            found += _field_mismatches(ClusterOptions(**wanted), started_with, spec)
        else:
            options = started_with._replace(**{name: value})
            if name == "text":
                options = ClusterOptions(**wanted)
            if fields := _differences(read_spec(options), spec):
                found.append(f"{asked}: it differs in {', '.join(fields)}")
    return found


def _field_mismatches(
    wanted: ClusterOptions, started_with: ClusterOptions, spec: ClusterSpec
) -> Iterator[str]:
    """Name each field that would change the cluster, so that ``60s`` matches ``1m``."""
    actual = stated_fields(started_with)
    actual |= {("nodes",): len(spec.nodes), ("network", "type"): spec.network.name}
    overridden = stated_fields(wanted._replace(text=None))
    for path, value in stated_fields(wanted).items():
        if path in overridden or value == actual.get(path):
            continue
        name = ".".join(path)
        has = f"{name}={actual[path]!r}" if path in actual else "the default"
        mismatch = f"{name}={value!r}: it has {has}"
        try:
            if _differences(read_spec(with_field(started_with, path, value)), spec):
                yield mismatch
        except UsageError as error:
            yield mismatch if path in actual else str(error)


def _differences(wanted: ClusterSpec, actual: ClusterSpec) -> list[str]:
    names = [
        field.metadata.get("path", field.name)
        for field in dataclasses.fields(wanted)
        if field.name not in _INCIDENTAL
        and getattr(wanted, field.name) != getattr(actual, field.name)
    ]
    return [*dict.fromkeys(names)]
