"""The connections that the input's objects imply: to and from the API server."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.emulator.kube.apimachinery.objects import Object

# The start of a service account's user name, which continues with NAMESPACE:NAME.
_ACCOUNT_USER: Final = "system:serviceaccount:"
_DEFAULT_PORT: Final = 443


class Callback(NamedTuple):
    """A Service port that the API server calls, for a webhook or an extension API."""

    # Such as "webhook check.example.com".
    what: str
    namespace: str
    service: str
    port: int


def callbacks(objects: Iterable[Object]) -> Iterator[Callback]:
    """Yield the callbacks of webhook configurations and APIServices."""
    for obj in objects:
        if obj["kind"] == "APIService" and (service := dig(obj, "spec", "service")):
            yield _callback(f"APIService {name_of(obj)}", service)
        for webhook in items(obj, "webhooks"):
            if service := dig(webhook, "clientConfig", "service"):
                yield _callback(f"webhook {webhook['name']}", service)


def _callback(what: str, reference: Object) -> Callback:
    port = reference.get("port") or _DEFAULT_PORT
    return Callback(what, reference["namespace"], reference["name"], port)


def bound_accounts(objects: Iterable[Object]) -> dict[tuple[str, str], str]:
    """Return a role of each service account that has one, by its namespace and name."""
    roles: dict[tuple[str, str], str] = {}
    for binding in objects:
        for subject in items(binding, "subjects"):
            if account := _account_of(subject, binding):
                role = binding["roleRef"]
                roles.setdefault(account, f"{role['kind']} {role['name']}")
    return roles


def _account_of(subject: Object, binding: Object) -> tuple[str, str] | None:
    """Return the namespace and the name of a subject, if it is a service account."""
    if subject["kind"] == "ServiceAccount":
        return subject.get("namespace") or namespace_of(binding), subject["name"]
    if subject["kind"] == "User" and subject["name"].startswith(_ACCOUNT_USER):
        namespace, _, name = subject["name"].removeprefix(_ACCOUNT_USER).partition(":")
        return namespace, name
    return None
