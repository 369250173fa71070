"""Content negotiation and response encoding."""

from __future__ import annotations

import functools
import json
import zlib
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from aiohttp import web

from podwire.agents.apiserver.config import GZIP, GZIP_ABOVE_BYTES
from podwire.emulator.base.go.booleans import parse_bool
from podwire.emulator.kube.apimachinery.objects import dump_json
from podwire.emulator.kube.apimachinery.status import not_acceptable

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.agents.apiserver.protocol.request import Request
    from podwire.agents.apiserver.storage.worker_pool import WorkerPool

JSON: Final = "application/json"
YAML: Final = "application/yaml"
PROTOBUF: Final = "application/vnd.kubernetes.protobuf"
PRODUCED: Final = (JSON, YAML)
# Characters of all warnings of an answer, and of each if these are too many; as upstream
# (endpoints/filters/warning.go).
MAX_WARNINGS_CHARS: Final = 4096
MAX_WARNING_CHARS: Final = 256
# The user agents that get indented JSON by default (endpoints/handlers/negotiation, isPrettyPrint).
_INTERACTIVE_AGENTS: Final = ("curl", "Wget")
# Indented JSON is written by a slow encoder: in a thread, and not for long lists.
_QUICK_BYTES: Final = 32 * 1024
_MAX_INDENTED_BYTES: Final = 1024 * 1024
_ANY = ("*/*", "application/*", "")


class Accepted(NamedTuple):
    """The form to answer in: ``kind`` is ``""``, ``Table``, ``PartialObjectMetadata[List]`` …"""

    media: str
    kind: str = ""
    group: str = ""
    version: str = ""


class _Style(NamedTuple):
    pretty: str = ""


def _clauses(accept: str) -> Iterable[tuple[str, dict[str, str]]]:
    for clause in accept.split(","):
        media, *parameters = (part.strip() for part in clause.split(";"))
        pairs = (p.partition("=") for p in parameters)
        yield media.lower(), {k.strip(): v.strip() for k, _, v in pairs}


@functools.lru_cache(maxsize=64)
def accepted(
    accept: str, *, kinds: frozenset[tuple[str, str, str]] = frozenset(), stream: bool = False
) -> Accepted:
    """The first clause this server can produce; StatusError 406 if there is none.

    ``kinds`` are the conversions on offer as (kind, group, version).
    """
    wanted_kind = False
    for media, parameters in _clauses(accept):
        if media in _ANY:
            media = JSON
        if media not in PRODUCED or (stream and media != JSON):
            continue
        kind = parameters.get("as", "")
        if not kind:
            return Accepted(media)
        wanted_kind = True
        group, version = parameters.get("g", ""), parameters.get("v", "")
        if (kind, group, version) in kinds:
            return Accepted(media, kind, group, version)
    if wanted_kind or accept:
        raise not_acceptable((*PRODUCED, PROTOBUF) if not wanted_kind else PRODUCED)
    return Accepted(JSON)


def add_warnings(response: web.StreamResponse, warnings: Iterable[str]) -> None:
    """Add Warning headers, which kubectl prints."""
    for text in _limited(dict.fromkeys(warnings)):
        quoted = text.replace("\\", "\\\\").replace('"', '\\"')
        printable = "".join(char if char.isprintable() else " " for char in quoted)
        response.headers.add("Warning", f'299 - "{printable}"')


def respond(
    body: Any,
    *,
    status: int = 200,
    media: str = JSON,
    request: Request | None = None,
    headers: Mapping[str, str] | None = None,
) -> web.Response:
    """An object (or ready bytes) in JSON or YAML, compressed if large and asked for."""
    if media == YAML:
        from podwire.emulator.kube.manifests.writer.documents import API_RESPONSE, write_yaml

        data = json.loads(body if isinstance(body, bytes) else dump_json(body))
        raw = write_yaml(data, API_RESPONSE).encode()
    else:
        raw = body if isinstance(body, bytes) else dump_json(body) + b"\n"
    fields = {"Cache-Control": "no-cache, private", **(headers or {}), "Content-Type": media}
    response = web.Response(body=raw, status=status, headers=fields)
    if (
        request is not None
        and len(raw) > GZIP_ABOVE_BYTES
        and "gzip" in request.headers.get("Accept-Encoding", "")
    ):
        response.body = zlib.compress(raw, 1, wbits=GZIP)
        response.headers["Content-Encoding"] = "gzip"
        response.headers["Vary"] = "Accept-Encoding"
    return response


async def indent(request: Request, response: web.StreamResponse, workers: WorkerPool) -> None:
    """Write JSON for people: those who use curl, or ask for it with ``?pretty=true``."""
    pretty = request.decode(_Style).pretty
    is_interactive = request.headers.get("User-Agent", "").startswith(_INTERACTIVE_AGENTS)
    if not (parse_bool(pretty) if pretty else is_interactive):
        return
    if not isinstance(response, web.Response) or response.content_type != JSON:
        return
    body = response.body
    if not isinstance(body, bytes) or "Content-Encoding" in response.headers:
        return
    if len(body) > _MAX_INDENTED_BYTES:
        return

    def written(data: bytes) -> bytes:
        found = json.loads(data)
        first = {key: found[key] for key in ("kind", "apiVersion") if key in found}
        return json.dumps({**first, **found}, indent=2, ensure_ascii=False).encode()

    is_small = len(body) < _QUICK_BYTES
    response.body = written(body) if is_small else await workers.run(lambda: written(body))


def _limited(warnings: Iterable[str]) -> Iterable[str]:
    """Limit warnings as upstream does: if the total is too long, truncate each and drop some."""
    texts = list(warnings)
    if sum(map(len, texts)) <= MAX_WARNINGS_CHARS:
        return texts
    size = 0
    kept = []
    for text in texts:
        if size >= MAX_WARNINGS_CHARS:
            break
        kept.append(text[:MAX_WARNING_CHARS])
        size += len(kept[-1])
    return kept
