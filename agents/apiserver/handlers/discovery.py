"""Serves plain and aggregated discovery of groups, versions and resources."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Any, Final

from aiohttp import web

from podwire.agents.apiserver.aggregation.core.documents import aggregated
from podwire.agents.apiserver.aggregation.core.groups import in_order, served_here
from podwire.agents.apiserver.protocol.negotiate import JSON, accepted, respond
from podwire.emulator.kube.apimachinery.objects import dump_json
from podwire.emulator.kube.apimachinery.status import no_such_path

if TYPE_CHECKING:
    from podwire.agents.apiserver.aggregation.services import Aggregation
    from podwire.agents.apiserver.protocol.request import Request
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Registry, ResourceType

GROUP: Final = "apidiscovery.k8s.io"
_AGGREGATED: Final = frozenset(
    ("APIGroupDiscoveryList", GROUP, version) for version in ("v2", "v2beta1")
)


def _group_version(group: str, version: str) -> str:
    return f"{group}/{version}" if group else version


class Discovery:
    """Documents made from the registry and of what others serve, kept until that changes."""

    def __init__(self, registry: Registry, aggregation: Aggregation, address: str) -> None:
        self._registry = registry
        self._aggregation = aggregation
        self._address = address
        self._made: dict[tuple[str, str], tuple[bytes, str]] = {}
        self._generation = (-1, -1)

    def _document(self, path: str, version: str, make: Any) -> tuple[bytes, str]:
        generation = (self._registry.generation, self._aggregation.generation)
        if self._generation != generation:
            self._made.clear()
            self._generation = generation
        found = self._made.get((path, version))
        if found is None:
            data = dump_json(make()) + b"\n"
            etag = f'"{hashlib.sha256(data).hexdigest().upper()}"'
            found = self._made[path, version] = (data, etag)
        return found

    def root(self, request: Request, path: str) -> web.StreamResponse:
        """``/api`` or ``/apis``, in the form the client asks for."""
        wanted = accepted(request.headers.get("Accept", ""), kinds=_AGGREGATED)
        if wanted.kind:
            data, etag = self._document(
                path, wanted.version, lambda: self._aggregated(path, wanted.version)
            )
            media = f"{JSON};g={GROUP};v={wanted.version};as=APIGroupDiscoveryList"
            headers = {"ETag": etag, "Vary": "Accept", "Cache-Control": "public"}
            if request.headers.get("If-None-Match") == etag:
                return web.Response(status=304, headers=headers)
            return respond(data, media=media, headers=headers, request=request)
        data, _ = self._document(path, "", self._versions if path == "/api" else self._groups)
        return respond(data, headers={"Vary": "Accept"}, media=wanted.media)

    def group(self, request: Request, group: str) -> web.StreamResponse:
        """``/apis/<group>``; StatusError 404."""
        media = accepted(request.headers.get("Accept", "")).media
        for entry in self._groups()["groups"]:
            if entry["name"] == group:
                return respond({"kind": "APIGroup", "apiVersion": "v1", **entry}, media=media)
        raise no_such_path()

    def resources(self, request: Request, group: str, version: str) -> web.StreamResponse:
        """``/api/v1`` or ``/apis/<group>/<version>``; StatusError 404."""
        if version not in self._registry.groups().get(group, ()):
            raise no_such_path()
        media = accepted(request.headers.get("Accept", "")).media
        data, _ = self._document(
            "list", f"{group}/{version}", lambda: self._resource_list(group, version)
        )
        return respond(data, media=media)

    def _versions(self) -> Object:
        return {
            "kind": "APIVersions",
            "versions": ["v1"],
            "serverAddressByClientCIDRs": [
                {"clientCIDR": "0.0.0.0/0", "serverAddress": self._address}
            ],
        }

    def _in_order(self) -> dict[str, list[str]]:
        """Group → its versions, also those of others."""
        here = self._registry.groups().items()
        served = [served_here(group, version) for group, all_of in here for version in all_of]
        return in_order(served + [each.served for each in self._aggregation.all()])

    def _groups(self) -> Object:
        groups = []
        for group, versions in self._in_order().items():
            if group:
                entries = [
                    {"groupVersion": _group_version(group, v), "version": v} for v in versions
                ]
                groups.append({"name": group, "versions": entries, "preferredVersion": entries[0]})
        return {"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}

    def _resource_list(self, group: str, version: str) -> Object:
        out: list[Object] = []
        for resource in self._registry.resources(group, version):
            entry: Object = {
                "name": resource.plural,
                "singularName": resource.singular,
                "namespaced": resource.namespaced,
                "kind": resource.kind,
                "verbs": list(resource.verbs),
            }
            if resource.short_names:
                entry["shortNames"] = list(resource.short_names)
            if resource.categories:
                entry["categories"] = list(resource.categories)
            if resource.stored:
                entry["storageVersionHash"] = _hash(resource)
            out.append(entry)
            for sub in resource.subresources:
                more: Object = {
                    "name": f"{resource.plural}/{sub.name}",
                    "singularName": "",
                    "namespaced": resource.namespaced,
                }
                if sub.version:
                    more["group"], more["version"] = sub.group, sub.version
                more["kind"], more["verbs"] = sub.kind or resource.kind, list(sub.verbs)
                out.append(more)
        out.sort(key=lambda r: r["name"])
        return {
            "kind": "APIResourceList",
            **({"apiVersion": "v1"} if group else {}),
            "groupVersion": _group_version(group, version),
            "resources": out,
        }

    def _aggregated(self, path: str, version: str) -> Object:
        groups: list[Object] = []
        for group, versions in self._in_order().items():
            if bool(group) != (path == "/apis"):
                continue
            entries = [self._aggregated_version(group, v) for v in versions]
            metadata: Object = {"name": group} if group else {}
            metadata["creationTimestamp"] = None
            groups.append({"metadata": metadata, "versions": entries})
        return {
            "kind": "APIGroupDiscoveryList",
            "apiVersion": f"{GROUP}/{version}",
            "metadata": {},
            "items": groups,
        }

    def _aggregated_version(self, group: str, version: str) -> Object:
        if (remote := self._aggregation.find(group, version)) is not None:
            return {
                "version": version,
                "resources": aggregated(remote.resources, group, version),
                "freshness": "Current" if remote.is_known else "Stale",
            }
        found = sorted(self._registry.resources(group, version), key=lambda r: r.plural)
        return {
            "version": version,
            "resources": [self._aggregated_resource(each) for each in found],
            "freshness": "Current",
        }

    @staticmethod
    def _aggregated_resource(resource: ResourceType) -> Object:
        kind = {
            "group": resource.group,
            "version": resource.version,
            "kind": resource.kind,
        }
        out: Object = {
            "resource": resource.plural,
            "responseKind": kind,
            "scope": "Namespaced" if resource.namespaced else "Cluster",
            "singularResource": resource.singular,
            "verbs": list(resource.verbs),
        }
        if resource.short_names:
            out["shortNames"] = list(resource.short_names)
        if resource.categories:
            out["categories"] = list(resource.categories)
        if resource.subresources:
            out["subresources"] = [
                {
                    "subresource": sub.name,
                    "responseKind": {
                        "group": sub.group if sub.version else resource.group,
                        "version": sub.version or resource.version,
                        "kind": sub.kind or resource.kind,
                    },
                    "verbs": list(sub.verbs),
                }
                for sub in resource.subresources
            ]
        return out


def _hash(resource: ResourceType) -> str:
    import base64

    text = f"{resource.group}/{resource.version}/{resource.kind}"
    return base64.b64encode(hashlib.sha512(text.encode()).digest()[:8]).decode()
