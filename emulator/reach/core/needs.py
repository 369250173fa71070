"""The connections that the input's objects imply: to and from the API server."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.emulator.kube.apimachinery.objects import Object

_ACCOUNT_USER: Final = "system:serviceaccount:"


class Callback(NamedTuple):
    """A Service port that the API server calls, for a webhook or an extension API."""

    what: str
    namespace: str
    service: str
    port: int


def callbacks(objects: Iterable[Object]) -> Iterator[Callback]:
    """Yield the callbacks of webhook configurations and APIServices."""
    for obj in objects:
        what = f"APIService {name_of(obj)}"
        named = [(what, dig(obj, "spec", "service"))] if obj["kind"] == "APIService" else []
        hooks = items(obj, "webhooks")
        named += ((f"webhook {e['name']}", dig(e, "clientConfig", "service")) for e in hooks)
        for what, service in named:
            if service:
                place = service["namespace"], service["name"], service.get("port") or 443
                yield Callback(what, *place)


def bound_accounts(objects: Iterable[Object]) -> dict[tuple[str, str], str]:
    """Return a role of each service account that has one, by its namespace and name."""
    found: dict[tuple[str, str], str] = {}
    for obj in objects:
        for subject in items(obj, "subjects"):
            role, name = f"{obj['roleRef']['kind']} {obj['roleRef']['name']}", subject["name"]
            if subject["kind"] == "ServiceAccount":
                found.setdefault((subject.get("namespace") or namespace_of(obj), name), role)
            elif subject["kind"] == "User" and name.startswith(_ACCOUNT_USER):
                namespace, _, name = name.removeprefix(_ACCOUNT_USER).partition(":")
                found.setdefault((namespace, name), role)
    return found
