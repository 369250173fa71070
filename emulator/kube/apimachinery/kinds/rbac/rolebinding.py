"""RoleBinding (pkg/registry/rbac/rolebinding)."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.apimachinery.kinds.rbac.bindings import BINDING_PRINTER, ROLE_BINDING
from podwire.emulator.kube.apimachinery.resources import ResourceType

KIND: Final = ResourceType(
    group="rbac.authorization.k8s.io",
    version="v1",
    kind="RoleBinding",
    plural="rolebindings",
    schema="rbac.v1.RoleBinding",
    printer=BINDING_PRINTER,
    strategy=ROLE_BINDING,
)
