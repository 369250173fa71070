"""Role (pkg/registry/rbac/role)."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.apimachinery.columns import NAME_AND_CREATION
from podwire.emulator.kube.apimachinery.kinds.rbac.rules import validate_role
from podwire.emulator.kube.apimachinery.names import path_segment
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

KIND: Final = ResourceType(
    group="rbac.authorization.k8s.io",
    version="v1",
    kind="Role",
    plural="roles",
    schema="rbac.v1.Role",
    printer=NAME_AND_CREATION,
    strategy=Strategy(
        allow_create_on_update=True, validate_name=path_segment, validate=validate_role
    ),
)
