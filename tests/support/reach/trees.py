"""Writes trees of kustomizations and charts below the working directory, and reads them."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from podwire.apps.reach.inputs.reader import read
from podwire.emulator.base.errors import UsageError
from tests.support.reach.manifests import obj

PATCHES = [{"path": "patch.yaml"}]
CHART = {"Chart.yaml": {"apiVersion": "v2", "name": "My_Shop", "version": "1.0.0"}}
TEMPLATE = {"templates/a.yaml": "# {{ if .Values.on }}\n"}


def account(name: str, namespace: str = "", **fields: Any) -> Any:
    return obj("v1", "ServiceAccount", name, namespace, **fields)


def listing(*resources: str, **fields: Any) -> Any:
    return {"resources": list(resources), **fields}


def write(tree: dict[str, Any], top: str = "in") -> None:
    for name, content in tree.items():
        path = Path(top, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content if isinstance(content, str) else json.dumps(content))


def names(*sources: str, build: bool = False) -> list[str]:
    return [each.object["metadata"]["name"] for each in read(sources, build=build).documents]


def error_of(*sources: str, build: bool = False) -> str:
    with pytest.raises(UsageError) as caught:
        read(sources, build=build)
    return str(caught.value)
