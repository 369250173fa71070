"""Which Secrets with a service account's token are created, filled and deleted; a reconciler.

Until 2021, Kubernetes created such a Secret for every account, and its pods mounted it.  Since then
there are only those that users create with this type.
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
    from collections.abc import Mapping, Sequence

    from podwire.agents.controllers.shared.core.actions import Action
    from podwire.emulator.kube.apimachinery.objects import Object

TYPE: Final = "kubernetes.io/service-account-token"
ACCOUNT_NAME: Final = "kubernetes.io/service-account.name"
ACCOUNT_UID: Final = "kubernetes.io/service-account.uid"


def lacking_token(account: Object | None, secrets: Sequence[Object]) -> list[Object]:
    """Return the Secrets for each of which a token must be requested before ``plan_secrets``."""
    if account is None or is_deleting(account):
        return []
    return [
        each
        for each in secrets
        if "token" not in (each.get("data") or {}) and _belongs_to(each, account)
    ]


def _belongs_to(secret: Object, account: Object) -> bool:
    return annotations_of(secret).get(ACCOUNT_UID) in (None, "", uid_of(account))


def plan_secrets(
    account: Object | None,
    secrets: Sequence[Object],
    *,
    makes_secrets: bool,
    new_name: str,
    tokens: Mapping[str, str],
    ca_pem: str,
) -> Plan:
    """The next changes for one account; ``secrets`` are those of its name.

    ``makes_secrets``: every account has one, called ``new_name``.  It is created empty, because its
    token is bound to it.  ``tokens`` has those for ``lacking_token``, by the Secret's name.
    """
    if account is None or is_deleting(account):
        # One without a uid may be older than its account.
        gone = [each for each in secrets if ACCOUNT_UID in annotations_of(each)]
        return Plan(tuple(Delete.of(SECRETS, each) for each in gone))
    namespace = namespace_of(account)
    annotations = {ACCOUNT_NAME: name_of(account), ACCOUNT_UID: uid_of(account)}
    actions: list[Action] = []
    names = []
    for secret in secrets:
        name = name_of(secret)
        if not _belongs_to(secret, account):
            actions.append(Delete.of(SECRETS, secret))
            continue
        names.append(name)
        if name in tokens:
            texts = {"ca.crt": ca_pem, "namespace": namespace, "token": tokens[name]}
            data = {key: base64.b64encode(text.encode()).decode() for key, text in texts.items()}
            body: Object = {"metadata": {"annotations": annotations}, "data": data}
            actions.append(Patch.of(SECRETS, secret, body))
    if makes_secrets and not names:
        metadata = {"name": new_name, "namespace": namespace, "annotations": annotations}
        new = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": TYPE}
        actions.append(Create(SECRETS, new))
    elif makes_secrets and not account.get("secrets"):
        actions.append(Patch.of(SERVICEACCOUNTS, account, {"secrets": [{"name": names[0]}]}))
    return Plan(tuple(actions))
