"""Checks the parts of a route that the API server may have stored without validation.

Earlier built-in definitions accept anything as a mirror, as timeouts or as a backend's filter.
Such routes are still stored, and an API server of that version may serve a newer proxy.  So these
parts are validated against today's schemas before any other code reads them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.apimachinery.schema.structural import validate
from podwire.emulator.kube.gateway.definitions import FILTER_SETTINGS, TIMEOUTS
from podwire.emulator.kube.gateway.mirrors import filters_of
from podwire.emulator.kube.gateway.references import GatewayProblem

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.apimachinery.objects import Object


def form_problem(route: Object) -> GatewayProblem | None:
    """Return the first violation of the schemas, for which any controller rejects a route."""
    for index, rule in enumerate(items(route, "spec", "rules")):
        for error in _errors_of_rule(rule, path=f"spec.rules[{index}]"):
            return GatewayProblem("UnsupportedValue", error)
    return None


def _errors_of_rule(rule: Object, path: str) -> Iterator[str]:
    if (timeouts := dig(rule, "timeouts")) is not None:
        yield from map(str, validate(timeouts, TIMEOUTS, f"{path}.timeouts"))
    for place, each_filter in filters_of(rule):
        # The rule's other filters have always been validated.
        if place.backend_index is not None or dig(each_filter, "requestMirror") is not None:
            yield from _errors_of_filter(each_filter, path=f"{path}.{place}")


def _errors_of_filter(each_filter: Object, path: str) -> Iterator[str]:
    filter_type = dig(each_filter, "type")
    if not isinstance(filter_type, str):
        yield f"{path}.type: Required value"
        return
    for type_of_field, (field, schema) in FILTER_SETTINGS.items():
        settings = each_filter.get(field)
        if (settings is not None) != (filter_type == type_of_field):
            yield f"{path}: {field} must be specified if and only if type is {type_of_field}"
        elif settings is not None:
            yield from map(str, validate(settings, schema, f"{path}.{field}"))
