"""Users of the API server of a ``VirtualCluster``."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING

from podwire.agents.apiserver.rbac.component_tokens import component_token
from podwire.cluster.state.credentials import NODE

if TYPE_CHECKING:
    from podwire.cluster.virtual.cluster import VirtualCluster
    from podwire.emulator.kube.client.config import KubeConfig


def access_of(cluster: VirtualCluster, user: str) -> KubeConfig:
    """Return the access of a user in a cluster with RBAC."""
    token = component_token(cluster.credentials.token(NODE), user)
    return dataclasses.replace(cluster.admin, token=token)
