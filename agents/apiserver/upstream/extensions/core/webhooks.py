"""The configuration of the admission webhook: which writes the real API server submits to it.

No rule names the subresource ``status``, whose updates thus never wait for the webhook.
"""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.changes.protocol import RUNS_GROUP
from podwire.emulator.kube.metallb import kinds as metallb

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

CONFIGURATION: Final = "podwire"
METALLB_PATH: Final = "/admission/metallb"
GROUPS_PATH: Final = "/admission/groups"
STORAGE_PATH: Final = "/admission/storage"
WARNINGS_PATH: Final = "/admission/warnings"
RUNS_PATH: Final = "/admission/runs"
VALIDATION_TIMEOUT_S: Final = 10
# After this long, a write proceeds without its warnings.
WARNINGS_TIMEOUT_S: Final = 5
# Controllers, the scheduler and the nodes discard warnings.
_FROM_USER: Final = (
    "!request.userInfo.username.startsWith('system:') || "
    "(request.userInfo.username.startsWith('system:serviceaccount:') && "
    "!request.userInfo.username.startsWith('system:serviceaccount:kube-system:'))"
)
_NEVER: Final = {"name": "podwire.dev/validated-by-the-control-plane", "expression": "false"}


class Warned(NamedTuple):
    """The objects that may draw warnings.

    ``resources`` has plurals by API group, and ``condition`` is a CEL expression that narrows them.
    """

    resources: Mapping[str, Sequence[str]]
    condition: str = "true"


def configuration(
    url: str,
    ca_pem: str,
    *,
    validated_groups: Collection[str],
    stored_groups: Collection[str],
    warned: Warned,
) -> Object:
    """Return the ValidatingWebhookConfiguration for a listener at ``url``.

    ``stored_groups`` are aggregated APIs, which validate their objects themselves.
    """

    def webhook(name: str, path: str, rules: list[Object]) -> Object:
        bundle = base64.b64encode(ca_pem.encode()).decode()
        return {
            "name": name,
            "clientConfig": {"url": url + path, "caBundle": bundle},
            "rules": rules,
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "failurePolicy": "Fail",
            "timeoutSeconds": VALIDATION_TIMEOUT_S,
        }

    # Rejections begin with the webhook's name, so MetalLB's kinds have the names of MetalLB's.
    hooks = []
    for kind in metallb.RESOURCES:
        rule = _rule(kind.group, [kind.plural], kind.version)
        hooks.append(webhook(metallb.webhook_name(kind.kind), METALLB_PATH, [rule]))
    if rules := _all_of(each for each in validated_groups if each not in stored_groups):
        hooks.append(webhook("validation.podwire.dev", GROUPS_PATH, rules))
    if rules := _all_of(stored_groups):
        hooks.append(webhook("storage.podwire.dev", STORAGE_PATH, rules))

    writes = _rule("*", ["*"]) | {"operations": ["CREATE", "UPDATE", "DELETE"]}
    rules = [writes, _rule("", ["pods/eviction"])]
    from_run = {"name": "from-a-test", "expression": f"'{RUNS_GROUP}' in request.userInfo.groups"}
    hooks.append(
        webhook("attached-tests.podwire.dev", RUNS_PATH, rules) | {"matchConditions": [from_run]}
    )

    rules = [_rule(group, plurals) for group, plurals in warned.resources.items()]
    warnings = webhook("not-emulated.podwire.dev", WARNINGS_PATH, rules) | {
        "failurePolicy": "Ignore",
        "timeoutSeconds": WARNINGS_TIMEOUT_S,
        "matchConditions": [
            {"name": "from-a-user", "expression": _FROM_USER},
            {"name": "may-draw-a-warning", "expression": warned.condition},
        ],
    }
    return {"metadata": {"name": CONFIGURATION}, "webhooks": [*hooks, warnings]}


def _all_of(groups: Iterable[str]) -> list[Object]:
    return [_rule(group, ["*"]) for group in sorted(groups)]


def _rule(group: str, plurals: Sequence[str], version: str = "*") -> Object:
    return {
        "operations": ["CREATE", "UPDATE"],
        "apiGroups": [group],
        "apiVersions": [version],
        "resources": list(plurals),
    }


def may_match(obj: Object, group: str) -> bool:
    """Return whether a rule of a webhook configuration covers an API group."""
    rules = (rule for hook in items(obj, "webhooks") for rule in items(hook, "rules"))
    return any({"*", group} & {*items(rule, "apiGroups")} for rule in rules)


def without_metallbs(obj: Object) -> Object | None:
    """Return a configuration in which MetalLB's own webhooks match nothing; None if none does.

    MetalLB's controller is a placeholder here, so they would fail, and with them every write.
    """
    if dig(obj, "metadata", "name") == CONFIGURATION:
        return None
    hooks = []
    for hook in items(obj, "webhooks"):
        conditions = items(hook, "matchConditions")
        if metallb.is_webhook(hook["name"]) and _NEVER not in conditions:
            hook = {**hook, "matchConditions": [*conditions, _NEVER]}
        hooks.append(hook)
    return None if hooks == items(obj, "webhooks") else {**obj, "webhooks": hooks}
