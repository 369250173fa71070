"""Discovery documents of extension servers, in the form of aggregated discovery.

Source: k8s.io/apiserver pkg/endpoints/installer.go (ConvertGroupVersionIntoToDiscovery).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object


def resources_in(document: Any) -> list[Object]:
    """The resources of an APIResourceList; ValueError if it is none."""
    found = document.get("resources") if isinstance(document, dict) else None
    if not isinstance(found, list) or not all(
        isinstance(each, dict) and isinstance(each.get("name"), str) for each in found
    ):
        raise ValueError("the response is not an APIResourceList")
    return found


def aggregated(resources: Iterable[Object], group: str, version: str) -> list[Object]:
    """The resources of a group and version as an APIVersionDiscovery has them."""
    out: dict[str, Object] = {}
    for each in sorted(resources, key=lambda r: str(r["name"])):
        plural, _, subresource = each["name"].partition("/")
        kind = {
            "group": each.get("group") or group,
            "version": each.get("version") or version,
            "kind": each.get("kind", ""),
        }
        verbs = each.get("verbs") or []
        if subresource:
            if plural in out:
                more = {"subresource": subresource, "responseKind": kind, "verbs": verbs}
                out[plural].setdefault("subresources", []).append(more)
            continue
        out[plural] = {
            "resource": plural,
            "responseKind": kind,
            "scope": "Namespaced" if each.get("namespaced") else "Cluster",
            "singularResource": each.get("singularName") or "",
            "verbs": verbs,
        }
        for key in ("shortNames", "categories"):
            if each.get(key):
                out[plural][key] = each[key]
    return [*out.values()]
