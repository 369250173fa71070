"""The kinds of ``kinds.yaml``, with their paths and manifests."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import yaml

from tests.generated.requests.model import Edit

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.generated.requests.model import Object

# In the order of their creation.  Requests are for the last one, or for one that does not exist.
FIXTURES: Final = ("c", "b", "a")
TARGET: Final = "a"
NEW: Final = "new"


@dataclass(frozen=True)
class Kind:
    """A kind in one version, with one manifest."""

    name: str
    kind: str
    api_version: str
    plural: str
    changes: Sequence[Edit]
    wrong: Sequence[Edit]
    fields: Object = field(default_factory=dict)
    status: Object = field(default_factory=dict)
    subresources: Sequence[str] = ()
    selectors: Sequence[str] = ()
    is_namespaced: bool = True
    weight: int = 1

    @property
    def group(self) -> str:
        return self.api_version.rpartition("/")[0]

    @property
    def root(self) -> str:
        return f"/apis/{self.api_version}" if self.group else "/api/v1"

    @property
    def collection(self) -> str:
        return f"{self.root}{'/namespaces/$TAG' if self.is_namespaced else ''}/{self.plural}"

    def name_of(self, letter: str) -> str:
        return letter if self.is_namespaced else f"$TAG-{letter}"

    def path_of(self, letter: str) -> str:
        return f"{self.collection}/{self.name_of(letter)}"

    def identity(self, letter: str) -> Object:
        """Return the least that names an object."""
        metadata = {"name": self.name_of(letter)}
        return {"apiVersion": self.api_version, "kind": self.kind, "metadata": metadata}

    def manifest(self, letter: str) -> Object:
        """Return a valid object."""
        obj = self.identity(letter)
        obj["metadata"] |= {
            "labels": {"case": "$TAG", "tier": "back" if letter == "b" else "front"},
            "annotations": {"note": "one"},
        }
        return obj | self.fields


def _kind(name: str, row: dict[str, Any]) -> Kind:
    row = {"kind": name, **row}
    edits = {key: [Edit(*each) for each in row.pop(key)] for key in ("changes", "wrong")}
    return Kind(name, api_version=row.pop("apiVersion"), **row, **edits)


_ROWS: Final = yaml.safe_load(Path(__file__).with_suffix(".yaml").read_text())
KINDS: Final = {name: _kind(name, row) for name, row in _ROWS.items()}
