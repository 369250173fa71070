"""The tables of ``kubectl auth``: a user's permissions and identity."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object

RULE_HEADINGS: Final = ("Resources", "Non-Resource URLs", "Resource Names", "Verbs")


def rule_rows(status: Object) -> list[list[str]]:
    """Return the rows for a SelfSubjectRulesReview: one for each resource, and each URL's verb."""
    verbs_by_target: dict[tuple[str, str, str], dict[str, None]] = {}
    for rule in items(status, "resourceRules"):
        names = items(rule, "resourceNames") or [""]
        for target in itertools.product(items(rule, "apiGroups"), items(rule, "resources"), names):
            verbs_by_target.setdefault(target, {}).update(dict.fromkeys(items(rule, "verbs")))
    # kubectl sorts by the verbs, groups, resources, names and URLs, as Go prints those lists.
    keyed: list[tuple[str, list[str]]] = []
    for (group, resource, name), verbs in verbs_by_target.items():
        plural, slash, subresource = resource.partition("/")
        title = f"{plural}{'.' if group else ''}{group}{slash}{subresource}"
        key = f"{_listed(verbs)}[{group}][{resource}][{name}][]"
        keyed.append((key, [title, "[]", f"[{name}]", _listed(verbs)]))
    for rule in items(status, "nonResourceRules"):
        for url, verb in itertools.product(items(rule, "nonResourceURLs"), items(rule, "verbs")):
            keyed.append((f"[{verb}][][][][{url}]", ["", f"[{url}]", "[]", f"[{verb}]"]))
    return [cells for _, cells in sorted(keyed)]


def identity_rows(user: Object) -> list[list[str]]:
    """Return the table for the ``userInfo`` of a SelfSubjectReview."""
    rows = [["ATTRIBUTE", "VALUE"], ["Username", user.get("username", "")]]
    if user.get("uid"):
        rows.append(["UID", user["uid"]])
    if user.get("groups"):
        rows.append(["Groups", _listed(user["groups"])])
    extra = sorted((user.get("extra") or {}).items())
    return rows + [[f"Extra: {key}", _listed(values)] for key, values in extra]


def _listed(values: Iterable[str]) -> str:
    return f"[{' '.join(values)}]"
