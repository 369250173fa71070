"""A pod network of another package, with one API group under a storage root and one without."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar

from static_routes import StaticRoutes

from podwire.agents.apiserver.config import StorageRoot, ValidationResult
from podwire.networks import ControlPlaneNetwork

if TYPE_CHECKING:
    from collections.abc import Iterable


def _definition(group: str) -> dict[str, Any]:
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    names = {"kind": "Lane", "plural": "lanes"}
    spec = {"group": group, "scope": "Cluster", "names": names, "versions": [version]}
    return {"metadata": {"name": f"lanes.{group}"}, "spec": spec}


def _only_one(new: Any, old: Any, others: Iterable[Any]) -> ValidationResult:
    name = new["metadata"]["name"]
    if any(each["metadata"]["name"] != name for each in others):
        return ValidationResult(errors=(("metadata.name", name, "there is a lane already"),))
    return ValidationResult(warnings=(f"seen as {new['apiVersion']}",))


@dataclass(frozen=True)
class WithKinds(StaticRoutes):
    name: ClassVar[str] = "lanes"

    def control_plane(self) -> ControlPlaneNetwork:
        plane = ControlPlaneNetwork()
        plane.definitions = (_definition("plain.example.com"),)
        plane.default_definitions = (_definition("stored.example.com"),)
        plane.storage_roots = {"stored.example.com": StorageRoot("/the-lanes/", "lanes/v7")}
        plane.admissions = dict.fromkeys(("plain.example.com", "stored.example.com"), _only_one)
        return plane
