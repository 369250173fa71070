"""Binding: assigns a pod to a node, as ``pods/binding`` does; it is not stored."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.apimachinery.resources import CREATE_ONLY, ResourceType

KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="Binding",
    plural="bindings",
    verbs=CREATE_ONLY,
    schema="core.v1.Binding",
)
