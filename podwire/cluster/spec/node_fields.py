"""Reads the node fields that need special validation, and ``images.hostPaths``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from podwire.agents.node_base.core.published import PublishedPort
    from podwire.emulator.spec.fields import Fields


def read_published(fields: Fields) -> tuple[PublishedPort, ...]:
    """Read ``ports``; the parser is imported only if a node has any."""
    ports, where = fields.get("ports", []), fields.path("ports")
    fields.declare("ports", type="array", items={"type": "string"})
    if ports == []:
        return ()
    from podwire.agents.node_base.core.published import parse_published

    if not isinstance(ports, list):
        raise UsageError(f"{where}: expected a list, such as [8080:30080]")
    return tuple(parse_published(each, f"{where}[{at}]") for at, each in enumerate(ports))


def read_files(fields: Fields) -> dict[str, str]:
    """The files of a node's home: name → text."""
    files = fields.get("files", {})
    fields.declare("files", type="object", additionalProperties={"type": "string"})
    where = fields.path("files")
    if not isinstance(files, dict) or not all(isinstance(each, str) for each in files.values()):
        raise UsageError(f"{where}: expected a mapping of file names to strings")
    for name in files:
        if not isinstance(name, str) or "/" in name or name in ("", ".", ".."):
            raise UsageError(f"{where}: {name!r} is not a valid file name")
    return dict(files)


def read_images(fields: Fields) -> tuple[str, ...]:
    """The images that a node has from the start."""
    images = fields.get("images", [])
    fields.declare("images", type="array", items={"type": "string"})
    if not isinstance(images, list) or not all(isinstance(each, str) for each in images):
        raise UsageError(f"{fields.path('images')}: expected a list of images")
    return tuple(images)


def read_host_paths(fields: Fields) -> tuple[str, ...]:
    """The directories of the host that real containers may mount."""
    found, where = fields.get("hostPaths", []), fields.path("hostPaths")
    fields.declare("hostPaths", type="array", items={"type": "string", "pattern": "/.*"})
    if not isinstance(found, list) or not all(isinstance(each, str) for each in found):
        raise UsageError(f"{where}: expected a list of directories")
    for path in found:
        if not path.startswith("/") or ".." in path.split("/"):
            raise UsageError(f"{where}: {path!r} is not an absolute path")
    return tuple(found)


def read_labels_and_taints(fields: Fields) -> tuple[dict[str, str], tuple[dict[str, str], ...]]:
    """Read labels and taints; the validation rules are imported only if a node has any."""
    labels, taints = fields.get("labels", {}), fields.get("taints", [])
    fields.declare("labels", type="object", additionalProperties={"type": ("string", "null")})
    fields.declare("taints", type="array")
    if labels == {} and taints == []:
        return {}, ()
    from podwire.cluster.spec.node_labels import read_labels, read_taints

    return read_labels(labels, fields.path("labels")), read_taints(taints, fields.path("taints"))
