"""ClusterRoleBinding (pkg/registry/rbac/clusterrolebinding)."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.apimachinery.kinds.rbac.bindings import (
    BINDING_PRINTER,
    CLUSTER_ROLE_BINDING,
)
from podwire.emulator.kube.apimachinery.resources import ResourceType

KIND: Final = ResourceType(
    group="rbac.authorization.k8s.io",
    version="v1",
    kind="ClusterRoleBinding",
    plural="clusterrolebindings",
    namespaced=False,
    schema="rbac.v1.ClusterRoleBinding",
    printer=BINDING_PRINTER,
    strategy=CLUSTER_ROLE_BINDING,
)
