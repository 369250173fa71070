"""Decides whether a cluster has the binding that lets every authenticated user do everything."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.rbac.core.defaults import AUTHENTICATED
from podwire.agents.apiserver.rbac.core.policy import GROUP
from podwire.emulator.kube.apimachinery.objects import dig

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

NAME: Final = "podwire:allow-all"
INHERITED: Final = (
    f"this cluster was stored without RBAC, so the ClusterRoleBinding {NAME} lets every "
    "authenticated client do everything; delete it to enforce roles"
)
# The binding stands for ``rbac: false``, and ends with that setting.
_FROM_SETTING: Final = "podwire.dev/from-setting"


def _binding(**metadata: object) -> Object:
    return {
        "apiVersion": f"{GROUP}/v1",
        "kind": "ClusterRoleBinding",
        "metadata": {"name": NAME, **metadata},
        "roleRef": {"apiGroup": GROUP, "kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"apiGroup": GROUP, "kind": "Group", "name": AUTHENTICATED}],
    }


def wanted_binding(
    rbac: bool | None, stored: Object | None, *, was_permissive: bool = False
) -> Object | None:
    """Return the binding that a starting cluster must have; None if it must have none.

    ``rbac`` is None if the user has not set it.  A cluster of a release that authorized no requests
    (``was_permissive``) then gets the binding once, and keeps it.
    """
    if rbac:
        return None
    if rbac is False:
        return stored or _binding(annotations={_FROM_SETTING: "rbac"})
    if stored is None:
        return _binding() if was_permissive else None
    return None if dig(stored, "metadata", "annotations", _FROM_SETTING) else stored
