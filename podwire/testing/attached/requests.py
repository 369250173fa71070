"""Finds the object that a request to the API server would write (pure)."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple

from podwire.emulator.kube.apimachinery.objects import dig

if TYPE_CHECKING:
    from collections.abc import Mapping

# The API server rejects longer names.
MAX_MANAGER_LENGTH: Final = 128
_PATH: Final = re.compile(
    r"(?P<collection>/(?:api|apis/[^/]+)/[^/]+"
    r"(?:/namespaces/[^/]+(?!/(?:status|finalize)$))?/(?P<plural>[^/]+))"
    r"(?:/(?P<name>[^/]+)(?:/(?P<subresource>.+))?)?"
)
# Their objects are questions, which the API server does not store.
_REVIEWS: Final = ("/apis/authentication.k8s.io/", "/apis/authorization.k8s.io/")


class Write(NamedTuple):
    """A write to an object, or without a ``name``, to its collection.  An update may create it."""

    verb: Literal["create", "update", "scale", "delete"]
    collection: str
    name: str


def write_of(method: str, path: str, query: Mapping[str, str]) -> Write | None:
    """Classify a request; None if it changes nothing that a cleanup undoes."""
    found = _PATH.fullmatch(path.rstrip("/"))
    if found is None or query.get("dryRun") or path.startswith(_REVIEWS):
        return None
    if found["plural"] in ("events", "bindings"):  # events expire, and bindings are not stored
        return None
    collection, name = found["collection"], found["name"] or ""
    match method, found["subresource"]:
        case ("POST", None) if not name:
            return Write("create", collection, name)
        case ("PUT" | "PATCH", None) if name:
            return Write("update", collection, name)
        case ("PUT" | "PATCH", "scale"):
            return Write("scale", collection, name)
        case ("DELETE", None) | ("POST", "eviction"):
            return Write("delete", collection, name)
    return None


def with_field_manager(write: Write, query: Mapping[str, str], user_agent: str) -> dict[str, str]:
    """Name the manager that Kubernetes would assume for a new object.

    Without one, the emulated API server does not track who writes to the object later.
    """
    manager = user_agent.partition("/")[0][:MAX_MANAGER_LENGTH] or "unknown"
    return {"fieldManager": manager, **query} if write.verb == "create" else {**query}


def metadata_in(body: bytes | None) -> dict[str, Any]:
    """Return the metadata of a JSON object; it is empty for any other body."""
    try:
        document = json.loads(body or b"")
    except ValueError:
        return {}
    metadata = dig(document, "metadata") if isinstance(document, dict) else None
    return metadata if isinstance(metadata, dict) else {}
