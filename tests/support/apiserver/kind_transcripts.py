"""Transcripts: how the API server handles objects of each kind.

A transcript is a text file.  A line that begins with ``$`` is a request, followed by its response::

    $ create apps/v1 replicasets
    > metadata: {name: web}
    > spec: {selector: {matchLabels: {a: b}}, template: {…}}
      + metadata.generation: 1
      + spec.replicas: 1
    $ with spec.replicas=-1
      ! spec.replicas: Invalid value: -1: must be greater than or equal to 0
    $ change spec.replicas=3 & metadata.labels={x: y}
      ~ metadata.generation: 1 -> 2
    $ status readyReplicas=1
    $ get
      Name | Desired | Current | Ready | Age | Containers (wide) | …
      web | 1 | 0 | 1 | 0s | …

``create`` sends the manifest below it, and the others are about that object: ``with`` would create
one that differs, ``change`` would replace it (both are dry runs), ``status`` replaces its status,
``get`` shows its table, ``delete`` deletes it.  A value is YAML; without one (``spec.replicas=``)
the field is left out.  Responses show what the server added (``+``), removed (``-``) and changed
(``~``) in the request, or why it rejected it (``!``); those of ``with`` show how the new object
differs from the first.  ``discover GROUP/VERSION`` lists kinds.

``python -m tests.support.apiserver.kind_transcripts FILE…`` regenerates the responses.
"""

from __future__ import annotations

import asyncio
import copy
import json
import re
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import aiohttp
import yaml

from podwire.emulator.base.clock import Clock
from podwire.emulator.base.files.yaml_limits import FAST_PARSER
from tests.support.apiserver.api_servers import TOKEN, api_server

if TYPE_CHECKING:
    from collections.abc import Iterator

Obj = dict[str, Any]
EPOCH_S: Final = 1_700_000_000.0
TABLE: Final = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json"
# Fields that differ between objects, or carry no information.
_IDENTITY: Final = (
    "uid", "resourceVersion", "creationTimestamp", "managedFields", "name", "namespace",
)  # fmt: skip
_RANDOM: Final = re.compile(
    r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|(?<=kube-api-access-)[a-z0-9]{5}"
)
# What the server chooses of a range.
_CHOSEN: Final = re.compile(r"spec\.(clusterIP|clusterIPs\[0\]|ports\[\d+\]\.nodePort)")
_STEP: Final = re.compile(r"([^.\[\]=]+)|\[(\d+)\]|\['([^']+)'\]")


async def answer_all(transcript: str, **settings: Any) -> str:
    """Return the transcript with the current responses; ``settings`` are the API server's."""
    with tempfile.TemporaryDirectory() as folder:
        clock = Clock(lambda: 0.0, EPOCH_S)
        async with (
            api_server(Path(folder), clock=clock, **settings) as server,
            aiohttp.ClientSession(
                server.url,
                connector=aiohttp.TCPConnector(ssl=False),
                headers={"Authorization": f"Bearer {TOKEN}"},
            ) as session,
        ):
            return await _Client(session).replay(transcript)


class _Client:
    """A client that works on one object at a time."""

    def __init__(self, session: aiohttp.ClientSession) -> None:
        self._session = session
        self._collection = ""
        self._manifest: Obj = {}
        self._created: Obj = {}

    async def replay(self, transcript: str) -> str:
        lines = [line for line in transcript.splitlines() if not line.startswith("  ")]
        out: list[str] = []
        for at, line in enumerate(lines):
            out.append(line)
            if line.startswith("$ "):
                request = line[2:]
                manifest: list[str] = []
            elif line.startswith("> "):
                manifest.append(line[2:])
            else:
                continue
            if not lines[at + 1 : at + 2] or not lines[at + 1].startswith("> "):
                answer = self._answer(request, "\n".join(manifest))
                out += [f"  {_RANDOM.sub('…', told)}" async for told in answer]
        return "".join(f"{line}\n" for line in out)

    async def _answer(self, request: str, manifest: str) -> Any:
        verb, _, rest = request.partition(" ")
        match verb:
            case "discover":
                for line in await self._discover(rest):
                    yield line
                return
            case "get":
                for line in await self._table():
                    yield line
                return
            case "create":
                self._begin(rest, yaml.load(manifest, FAST_PARSER))
                sent = self._manifest
                answer = self._created = await self._ask("POST", "", sent)
            case "with":
                other = copy.deepcopy(self._manifest)
                other["metadata"]["name"] += "2"
                _edit(other, rest)
                answer = await self._ask("POST", "?dryRun=All", other)
                sent = self._created
            case "change" | "status":
                sent = await self._ask("GET", self._name)
                _edit(sent, rest, "status." if verb == "status" else "")
                place = f"{self._name}{'/status' if verb == 'status' else '?dryRun=All'}"
                answer = await self._ask("PUT", place, sent)
            case "delete":
                sent = await self._ask("GET", self._name)
                answer = await self._ask("DELETE", self._name)
            case _:
                raise ValueError(f"{request}: no such request")
        for line in _told(sent, answer):
            yield line

    def _begin(self, where: str, manifest: Obj) -> None:
        version, plural = where.split()
        root = f"/apis/{version}" if "/" in version else f"/api/{version}"
        namespaced = manifest.pop("namespaced", True)
        self._collection = f"{root}{'/namespaces/default' if namespaced else ''}/{plural}"
        self._manifest = manifest

    @property
    def _name(self) -> str:
        return f"/{self._manifest['metadata']['name']}"

    async def _ask(self, method: str, place: str, body: Obj | None = None, **headers: str) -> Any:
        path = place if place.startswith("/api") else self._collection + place
        async with self._session.request(method, path, json=body, headers=headers) as answer:
            return await answer.json()

    async def _table(self) -> list[str]:
        table = await self._ask("GET", self._name, Accept=TABLE)
        columns = [
            f"{column['name']}{' (wide)' if column['priority'] else ''}"
            for column in table["columnDefinitions"]
        ]
        cells = [str(cell) for cell in table["rows"][0]["cells"]]
        return [" | ".join(columns), " | ".join(cells).rstrip()]

    async def _discover(self, version: str) -> list[str]:
        found = await self._ask("GET", f"/apis/{version}" if "/" in version else f"/api/{version}")
        return [_described(resource) for resource in found["resources"]]


def _described(resource: Obj) -> str:
    words = [resource["name"], resource["kind"], ",".join(resource["verbs"])]
    more = [key for key in ("shortNames", "categories") if key in resource]
    words += [f"{key}={','.join(resource[key])}" for key in more]
    return " ".join(words if resource["namespaced"] else [*words, "cluster-wide"])


def _edit(obj: Obj, changes: str, prefix: str = "") -> None:
    """Apply ``a.b[0]=VALUE & …``."""
    for change in changes.split(" & "):
        path, _, text = change.partition("=")
        steps = [int(m[2]) if m[2] else m[1] or m[3] for m in _STEP.finditer(prefix + path)]
        holder: Any = obj
        for step in steps[:-1]:
            holder = holder[step] if isinstance(step, int) else holder.setdefault(step, {})
        if text:
            holder[steps[-1]] = yaml.load(text, FAST_PARSER)
        else:
            del holder[steps[-1]]


def _told(sent: Obj, answer: Obj) -> Iterator[str]:
    if answer["kind"] == "Status":
        found = answer.get("details", {}).get("causes")
        if answer["status"] == "Success":
            yield "gone"
        elif answer["code"] == 422 and found:
            yield from (f"! {cause['field']}: {cause['message']}" for cause in found)
        else:
            yield f"! {answer['code']} {answer['message']}"
        return
    before, after = dict(_leaves(sent)), dict(_leaves(answer))
    for path in dict.fromkeys((*after, *before)):
        made = "…" if _CHOSEN.fullmatch(path) else after.get(path)
        if path not in before:
            yield f"+ {path}: {made}"
        elif path not in after:
            yield f"- {path}: {before[path]}"
        elif before[path] != after[path]:
            yield f"~ {path}: {before[path]} -> {made}"


def _leaves(value: Any, path: str = "") -> Iterator[tuple[str, str]]:
    if isinstance(value, dict) and value:
        for key, inner in value.items():
            if path not in ("", "metadata") or key not in (*_IDENTITY, "kind", "apiVersion"):
                yield from _leaves(inner, f"{path}.{key}" if path else key)
    elif isinstance(value, list) and value:
        for at, inner in enumerate(value):
            yield from _leaves(inner, f"{path}[{at}]")
    else:
        yield _RANDOM.sub("…", path), _RANDOM.sub("…", json.dumps(value, ensure_ascii=False))


if __name__ == "__main__":
    for name in sys.argv[1:]:
        file = Path(name)
        file.write_text(asyncio.run(answer_all(file.read_text())))
