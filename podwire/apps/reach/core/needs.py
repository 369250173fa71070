"""The connections from the API server that the input's objects imply."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.text.phrases import listed
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.emulator.kube.apimachinery.objects import Object

_DEFAULT_PORT: Final = 443
# The CustomResourceDefinitions that the name of their conversion webhook lists.
MAX_DEFINITIONS: Final = 3


class Callback(NamedTuple):
    """A Service port that the API server calls, for a webhook or an extension API."""

    # Such as "webhook check.example.com".
    what: str
    namespace: str
    service: str
    port: int


def callbacks(objects: Iterable[Object]) -> Iterator[Callback]:
    """Yield the callbacks of webhook configurations, APIServices and CustomResourceDefinitions."""
    # One webhook often converts all kinds of an operator.
    converted: dict[Callback, list[str]] = {}
    for obj in objects:
        if obj["kind"] == "APIService" and (service := dig(obj, "spec", "service")):
            yield _callback(f"APIService {name_of(obj)}", service)
        if service := dig(obj, "spec", "conversion", "webhook", "clientConfig", "service"):
            converted.setdefault(_callback("", service), []).append(name_of(obj))
        for webhook in items(obj, "webhooks"):
            if service := dig(webhook, "clientConfig", "service"):
                yield _callback(f"webhook {webhook['name']}", service)
    for callback, names in converted.items():
        yield callback._replace(what=f"the conversion webhook of {listed(names, MAX_DEFINITIONS)}")


def _callback(what: str, reference: Object) -> Callback:
    port = reference.get("port") or _DEFAULT_PORT
    return Callback(what, reference["namespace"], reference["name"], port)
