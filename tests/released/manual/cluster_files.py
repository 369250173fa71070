"""The fields of the cluster file, and the cluster files of the manual and the examples."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any

import yaml

from podwire.agents import networks
from podwire.cluster.spec.cluster_file import API_VERSION, load_spec
from podwire.cluster.spec.schema import cluster_schema
from podwire.emulator.base.errors import UsageError
from tests.released.manual.pages import listings, read_pages
from tests.released.manual.upgrade_steps import Difference

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.released.checkout import Checkout


def record(checkout: Checkout) -> dict[str, Any]:
    """Return the fields of the schema, and the cluster files of each page and example."""
    schema = json.loads(checkout.podwire("schema"))
    texts = {path: listings(page, "yaml") for path, page in read_pages(checkout.path).items()}
    for file in sorted(checkout.path.glob("examples/**/*.yaml")):
        texts[file.relative_to(checkout.path).as_posix()] = [file.read_text()]
    files = {
        path: found
        for path, candidates in texts.items()
        if (found := [text for text in candidates if _is_cluster_file(text, schema)])
    }
    return {"fields": schema_fields(schema), "files": files}


def _is_cluster_file(text: str, schema: dict[str, Any]) -> bool:
    try:
        document = yaml.safe_load(text)
    except yaml.YAMLError:  # several manifests, or placeholders
        return False
    if not isinstance(document, dict):
        return False
    if "apiVersion" in document:
        return bool(document["apiVersion"] == API_VERSION)
    return "kind" not in document and document.keys() <= schema["properties"].keys()


def schema_fields(schema: dict[str, Any]) -> dict[str, list[str]]:
    """Return the fields, and their fixed values, of every cluster and of each pod network."""
    found = {"every cluster": sorted({*_fields(schema, "")})}
    for network, definition in schema["definitions"].items():
        found[network] = sorted({*_fields(definition, "network")})
    return found


def _fields(schema: dict[str, Any], path: str) -> Iterator[str]:
    yield from (f"{path}: {value}" for value in schema.get("enum", ()) if value is not None)
    for name, field in schema.get("properties", {}).items():
        inner = f"{path}.{name}".removeprefix(".")
        yield inner
        yield from _fields(field, inner)
    if "items" in schema:
        yield from _fields(schema["items"], f"{path}[]")
    for alternative in (*schema.get("anyOf", ()), *schema.get("oneOf", ())):
        yield from _fields(alternative, path)


def differences(recorded: dict[str, Any]) -> Iterator[Difference]:
    now = schema_fields(cluster_schema(networks.NAMES))
    for scope, fields in recorded["fields"].items():
        for field in fields:
            if field not in now.get(scope, ()):
                yield Difference(field, f"the cluster file no longer has it for {scope}")
    known = {field for fields in recorded["fields"].values() for field in fields}
    for path, texts in recorded["files"].items():
        for text in texts:
            try:
                load_spec(text)
            except UsageError as error:
                mentioned = re.findall(r"[\w.\[\]]+", re.sub(r"\[\d+\]", "[]", str(error)))
                causes = tuple(field for field in mentioned if field in known)
                yield Difference(path, f"its cluster file is rejected: {error}", causes)
