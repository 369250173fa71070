"""Puts the tokens of service accounts into Secrets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.serviceaccounttoken.core import (
    ACCOUNT_NAME,
    TYPE,
    lacking_token,
    plan_secrets,
)
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.record import ControllerRecord, Selected
from podwire.emulator.kube.apimachinery.names import generate_name
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import annotations_of
from podwire.emulator.kube.client.resource import SECRETS, SERVICEACCOUNTS

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object

# The longest time that a token can be asked for: these end with their Secret or account.
TOKEN_SECONDS: Final = 2**32


class TokenLoop:
    """One key is one service account."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._ca_pem = context.config.root_ca_pem or context.config.kubeconfig.ca_pem
        self._makes_secrets = context.config.behavior.creates_token_secrets
        self._accounts = context.informer(SERVICEACCOUNTS)
        self._secrets = context.informer(SECRETS)
        queue = context.queue(self._reconcile)
        self._accounts.add_handler(adds_to(queue))
        self._secrets.add_handler(adds_to(queue, _account_key))

    async def _reconcile(self, key: str) -> float | None:
        context, makes_secrets = self._context, self._makes_secrets
        account = self._accounts.lister.get_by_key(key)
        namespace, _, name = key.partition("/")
        secrets = [
            each for each in self._secrets.lister.list(namespace) if _account_key(each) == key
        ]
        tokens = {
            name_of(each): await self._token(name, each) for each in lacking_token(account, secrets)
        }
        plan = plan_secrets(
            account,
            secrets,
            makes_secrets=makes_secrets,
            new_name=generate_name(f"{name}-token-", context.rng),
            tokens=tokens,
            ca_pem=self._ca_pem,
        )
        return await context.carry_out(plan)

    async def _token(self, account: str, secret: Object) -> str:
        bound = {"apiVersion": "v1", "kind": "Secret", "name": name_of(secret)}
        request = {
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenRequest",
            "metadata": {"name": account, "namespace": namespace_of(secret)},
            "spec": {"expirationSeconds": TOKEN_SECONDS, "boundObjectRef": bound},
        }
        answer = await self._context.client.create(SERVICEACCOUNTS, request, subresource="token")
        return str(answer["status"]["token"])


def _account_key(secret: Object) -> str:
    return f"{namespace_of(secret)}/{annotations_of(secret).get(ACCOUNT_NAME, '')}"


CONTROLLER = ControllerRecord(
    "serviceaccount-token",
    TokenLoop,
    informers=(SERVICEACCOUNTS, Selected(SECRETS, field_selector=f"type={TYPE}")),
)
