"""Creates the service accounts of kube-controller-manager's controllers in advance.

The controller manager would create each with three requests, and its client's rate limit spreads
those over four seconds.  A higher limit would also change how fast its controllers act.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.cluster.components.upstream.bootstrap import create_unless_exists
from podwire.emulator.kube.apimachinery.objects import items, name_of
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.resource import CLUSTERROLEBINDINGS, SERVICEACCOUNTS

if TYPE_CHECKING:
    import logging

    from podwire.emulator.kube.client.rest import RestClient

_NAMESPACE: Final = "kube-system"
# Among the API server's default bindings, each controller of its version has one with this prefix.
_DEFAULT_BINDINGS: Final = "kubernetes.io/bootstrapping=rbac-defaults"
_PREFIX: Final = "system:controller:"
# These have a binding but do not run: they need a cloud provider, or are disabled.
_NOT_RUNNING: Final = frozenset(
    (
        "persistent-volume-binder",
        "route-controller",
        "selinux-warning-controller",
        "service-controller",
    )
)


async def create_controller_accounts(client: RestClient, log: logging.Logger) -> None:
    """Create them in a new cluster; after an error, the controller manager creates the others."""
    try:
        if (await client.list(SERVICEACCOUNTS, _NAMESPACE)).items:
            return
        bindings = await client.list(CLUSTERROLEBINDINGS, label_selector=_DEFAULT_BINDINGS)
        names = {
            subject["name"]
            for binding in bindings.items
            if name_of(binding).startswith(_PREFIX)
            for subject in items(binding, "subjects")
        }
        for name in sorted(names - _NOT_RUNNING):
            account = {"metadata": {"name": name, "namespace": _NAMESPACE}}
            await create_unless_exists(client, SERVICEACCOUNTS, account)
    except (ApiError, ApiUnreachableError) as error:
        log.debug("cannot create the controllers' service accounts: %s", error)
