"""Which Secrets with a service account's token are created, filled and deleted; a reconciler.

Until 2021 every account had one, which its pods mounted.  Since then there are only those that
users create with this type.
Source: k8s.io/kubernetes/pkg/controller/serviceaccount/tokens_controller.go.
"""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.actions import Create, Delete, Patch, Plan
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import annotations_of, is_deleting, uid_of
from podwire.emulator.kube.client.resource import SECRETS, SERVICEACCOUNTS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.controllers.shared.core.actions import Action
    from podwire.emulator.kube.apimachinery.objects import Object

TYPE: Final = "kubernetes.io/service-account-token"
ACCOUNT_NAME: Final = "kubernetes.io/service-account.name"
ACCOUNT_UID: Final = "kubernetes.io/service-account.uid"


def lacks_token(account: Object | None, secrets: Sequence[Object], *, makes_secrets: bool) -> bool:
    """Whether a token must be asked for before ``plan_secrets``."""
    if account is None or is_deleting(account):
        return False
    return (makes_secrets and not secrets) or any(map(_is_empty, secrets))


def plan_secrets(
    account: Object | None,
    secrets: Sequence[Object],
    *,
    makes_secrets: bool,
    new_name: str,
    token: str,
    ca_pem: str,
) -> Plan:
    """The next changes for one account; ``secrets`` are those of its name.

    ``makes_secrets``: every account has one, called ``new_name``.  ``token`` fills those that have
    none.
    """
    if account is None or is_deleting(account):
        # One without a uid may be older than its account.
        gone = [each for each in secrets if ACCOUNT_UID in annotations_of(each)]
        return Plan(tuple(Delete.of(SECRETS, each) for each in gone))
    namespace = namespace_of(account)
    content = {
        "data": {
            name: base64.b64encode(text.encode()).decode()
            for name, text in (("ca.crt", ca_pem), ("namespace", namespace), ("token", token))
        }
    }
    annotations = {ACCOUNT_NAME: name_of(account), ACCOUNT_UID: uid_of(account)}
    marked = {"metadata": {"annotations": annotations}}
    actions: list[Action] = [
        Patch(SECRETS, namespace, name_of(each), content | marked) for each in secrets
        if _is_empty(each)
    ]  # fmt: skip
    if makes_secrets:
        names = [name_of(each) for each in secrets]
        if not names:
            names = [new_name]
            metadata = {"name": new_name, "namespace": namespace, "annotations": annotations}
            head = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": TYPE}
            actions.append(Create(SECRETS, head | content))
        if not account.get("secrets"):
            body = {"secrets": [{"name": names[0]}]}
            actions.append(Patch(SERVICEACCOUNTS, namespace, name_of(account), body))
    return Plan(tuple(actions))


def _is_empty(secret: Object) -> bool:
    return "token" not in (secret.get("data") or {})
