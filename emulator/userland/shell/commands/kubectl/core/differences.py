"""The text of ``kubectl diff``: an object's live and merged states as a unified diff."""

from __future__ import annotations

import datetime
import difflib
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource

MASK: Final = "***"


def file_name(resource: Resource, obj: Object) -> str:
    """Return the name of an object's file, such as ``apps.v1.Deployment.default.web``."""
    namespace = obj["metadata"].get("namespace", "") if resource.namespaced else ""
    prefix = resource.api_version.replace("/", ".")
    return f"{prefix}.{resource.kind}.{namespace}.{obj['metadata']['name']}"


def mask_secret(live: Object | None, merged: Object) -> None:
    """Hide a Secret's values in both states, but show which of them change."""
    before, after = (live or {}).get("data") or {}, merged.get("data") or {}
    changed = {key for key in before if key in after and before[key] != after[key]}
    for data, when in ((before, "before"), (after, "after")):
        for key in data:
            data[key] = f"{MASK} ({when})" if key in changed else MASK


def unified(before: str, after: str, paths: tuple[str, str], now: float) -> str:
    """Return what ``diff -u -N`` prints for two files; nothing if they are equal."""
    if before == after:
        return ""
    date = f"{datetime.datetime.fromtimestamp(now, datetime.UTC):%Y-%m-%d %H:%M:%S.%f000 %z}"
    old, new = (text.split("\n")[:-1] for text in (before, after))
    lines = difflib.unified_diff(old, new, *paths, date, date, lineterm="")
    return "".join(f"{line}\n" for line in (f"diff -u -N {' '.join(paths)}", *lines))
