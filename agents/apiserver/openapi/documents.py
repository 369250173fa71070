"""Serves the precompressed OpenAPI documents."""

from __future__ import annotations

import functools
import hashlib
import json
import zlib
from typing import TYPE_CHECKING, Final, NamedTuple

from aiohttp import web

from podwire.agents.apiserver import definitions
from podwire.agents.apiserver.config import GZIP
from podwire.agents.apiserver.protocol.negotiate import JSON, respond
from podwire.emulator.kube.apimachinery.status import no_such_path

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.apiserver.protocol.request import Request
    from podwire.agents.apiserver.registry.crds import Definitions
    from podwire.emulator.kube.apimachinery.resources import Registry

# Clients request a type with an @, which Go's MIME parser rejects in a response (kube-openapi).
V2_PROTOBUF: Final = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"
# The expiry kubectl caches a hashed document by: one year.
_FOREVER: Final = "public, immutable, max-age=31536000"


def _stem(group: str, version: str) -> str:
    return f"apis__{group}__{version}" if group else f"api__{version}"


class _Options(NamedTuple):
    hash: str = ""


def _hash(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:64].upper()


def _compressed(request: Request, data: bytes, media: str, headers: dict[str, str]) -> web.Response:
    """Send ready gzip data as it is where the client takes it."""
    if "gzip" in request.headers.get("Accept-Encoding", ""):
        response = web.Response(body=data, headers=headers)
        response.headers["Content-Encoding"] = "gzip"
    else:
        response = web.Response(body=zlib.decompress(data, GZIP), headers=headers)
    response.headers["Content-Type"] = media
    response.headers["Vary"] = "Accept-Encoding, Accept"
    return response


def _find(custom: Definitions, group: str, version: str) -> bytes | None:
    built = definitions.openapi_v3(_stem(group, version))
    return built if built is not None else custom.document(group, version)


def _url(name: str, data: bytes) -> dict[str, str]:
    return {"serverRelativeURL": f"/openapi/v3/{name}?hash={_hash(data)}"}


def v3(
    request: Request,
    registry: Registry,
    custom: Definitions,
    theirs: Mapping[str, bytes],
    path: str,
) -> web.StreamResponse:
    """``/openapi/v3`` and below; StatusError 404.

    ``theirs`` are the compressed documents of groups that others serve, by ``apis/GROUP/VERSION``.
    """
    if not path:
        paths: dict[str, dict[str, str]] = {}
        for group, versions in registry.groups().items():
            for version in versions:
                data = _find(custom, group, version)
                if data is not None:
                    name = f"apis/{group}/{version}" if group else f"api/{version}"
                    paths[name] = _url(name, data)
        paths |= {name: _url(name, data) for name, data in theirs.items()}
        return respond({"paths": paths}, request=request)
    parts = path.split("/")
    data = theirs.get(path)
    if data is not None:
        pass
    elif len(parts) == 2 and parts[0] == "api":
        data = _find(custom, "", parts[1])
    elif len(parts) == 3 and parts[0] == "apis":
        data = _find(custom, parts[1], parts[2])
    else:
        raise no_such_path()
    if data is None:
        raise no_such_path()
    etag = f'"{_hash(data)}"'
    headers = {"ETag": etag}
    if request.decode(_Options).hash == _hash(data):
        headers["Cache-Control"] = _FOREVER
        headers["Expires"] = "Thu, 31 Dec 2099 23:59:59 GMT"
    if request.headers.get("If-None-Match") == etag:
        return web.Response(status=304, headers=headers)
    return _compressed(request, data, JSON, headers)


def v2(request: Request, custom: Definitions, theirs: Mapping[str, bytes]) -> web.StreamResponse:
    """``/openapi/v2``: JSON, or gnostic's protobuf, which kubectl up to 1.28 asks for."""
    more = (*custom.documents(), *theirs.values())
    if "proto-openapi" in request.headers.get("Accept", ""):
        data, media = _merged(more) if more else definitions.openapi_v2(), V2_PROTOBUF
    else:
        from podwire.agents.apiserver.openapi import swagger

        data, media = swagger.document(more), JSON
    etag = f'"{_hash(data)}"'
    if request.headers.get("If-None-Match") == etag:
        return web.Response(status=304, headers={"ETag": etag})
    return _compressed(request, data, media, {"ETag": etag})


@functools.lru_cache(maxsize=1)
def _merged(theirs: tuple[bytes, ...]) -> bytes:
    """Our document with what others have: protobuf messages are merged by joining their bytes."""
    from podwire.agents.apiserver.aggregation.core.schemas import plain
    from podwire.agents.apiserver.data import gnostic
    from podwire.agents.apiserver.openapi.swagger import definition

    found = [plain(json.loads(zlib.decompress(data, GZIP))) for data in theirs]
    more = b"".join(
        gnostic.encode({name: definition(each) for name, each in schemas.items()}, paths)
        for schemas, paths in found
    )
    return zlib.compress(zlib.decompress(definitions.openapi_v2(), GZIP) + more, 1, wbits=GZIP)
