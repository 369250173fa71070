"""Completes the request of ``podwire up`` with that of the stored cluster; it is pure.

A cluster file replaces the stored one.  A stored option stays, unless it is given again or the new
file has its field.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.spec.cluster_file import parse_cluster_file
from podwire.cluster.spec.options import DEFAULTS, FLAGS
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from podwire.cluster.spec.request import Request

# The fields of the cluster file that are not called like their options.
_FIELDS: Final = {
    "network": ("network", "type"),
    "pod_cidr": ("network", "podCIDR"),
    "etcd_endpoints": ("etcd", "endpoints"),
    "is_open": ("open",),
}
# Each entry of these options overrides one field of a mapping in the file.
_MAPPINGS: Final = ("images", "timings")


def resuming(given: Request, stored: Request) -> Request:
    """Return the user's request with the stored settings that it does not mention.

    Raises UsageError if the file is not YAML, or if the stored cluster is another machine's.
    """
    options = {name: value for name, value in given._asdict().items() if value != DEFAULTS[name]}
    if stored.first is not None:
        if options.keys() - {"name"}:
            raise UsageError(
                f"this machine has joined cluster {stored.name!r} at {stored.first}; resume it "
                f"with 'podwire start --name {stored.name}', choose another name, or leave it and "
                f"delete this machine's volumes with 'podwire down --name {stored.name}'"
            )
        return stored
    kept = stored._replace(changed_nodes=())
    if given.text is not None:
        kept = _without_fields_of(parse_cluster_file(given.text), kept)
        # These options also hold the resolved fields of the stored file.
        old_file = parse_cluster_file(stored.text)
        kept = kept._replace(
            **{name: DEFAULTS[name] for name in ("topology", "kubernetes") if name in old_file}
        )
    if given.etcd_endpoints or kept.etcd_endpoints != stored.etcd_endpoints:
        # Credentials are given together with their etcd.
        kept = kept._replace(etcd_access=given.etcd_access)
    for name in _MAPPINGS:
        if name in options:
            options[name] = {**(getattr(kept, name) or {}), **options[name]}
    return kept._replace(**options)


def field_of(option: str) -> tuple[str, ...]:
    """Return the path of the cluster file's field that an option overrides."""
    first, *others = option.split("_")
    return _FIELDS.get(option, (first + "".join(map(str.title, others)),))


def _without_fields_of(file: dict[str, Any], request: Request) -> Request:
    """Reset the options whose fields the file has."""
    if isinstance(file.get("network"), str):
        file = file | {"network": {"type": file["network"]}}
    changes = {name: DEFAULTS[name] for name in FLAGS if _has(file, field_of(name))}
    for name in _MAPPINGS:
        entries = (getattr(request, name) or {}).items()
        changes[name] = {key: each for key, each in entries if not _has(file, (name, key))} or None
    return request._replace(**changes)


def _has(value: Any, path: tuple[str, ...]) -> bool:
    for name in path:
        value = value.get(name) if isinstance(value, dict) else None
    return value is not None


def kept_flags(given: Request, request: Request) -> list[str]:
    """Name the flags that ``resuming`` has taken from the stored cluster."""
    return [
        flag.word(getattr(request, name)) if flag.is_switch else flag.name
        for name, flag in FLAGS.items()
        if getattr(given, name) == DEFAULTS[name] != getattr(request, name)
    ]
