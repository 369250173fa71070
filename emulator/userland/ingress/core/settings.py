"""The settings that both an annotation and the controller's ConfigMap can set.

The ConfigMap has the defaults.  As in ingress-nginx, an invalid value counts as absent.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.go.booleans import FALSE, TRUE
from podwire.emulator.userland.ingress.core.access import DEFAULT_LISTS, key_closures

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

# Helm puts the name of the release before it.
CONFIG_MAP: Final = "ingress-nginx-controller"
_BOOLEAN: Final = ("|".join((*TRUE, *FALSE)), "true or false")
_SECONDS: Final = (r"[0-9]{1,9}", "a number of seconds without a unit")
# The pattern of each setting's values, and its description.
_FORMATS: Final = {
    "proxy-body-size": (r"[0-9]{1,18}|[0-9]{1,9}[kKmMgG]", "a size such as 8m, or 0 for no limit"),
    "proxy-connect-timeout": _SECONDS,
    "proxy-read-timeout": _SECONDS,
    "ssl-redirect": _BOOLEAN,
    "force-ssl-redirect": _BOOLEAN,
}
# The boolean keys without an annotation, and their directives.
_SWITCHES: Final = {
    "enable-underscores-in-headers": "underscores_in_headers",
    "ignore-invalid-headers": "ignore_invalid_headers",
}
# The keys that only the admission webhook reads.
ALLOW_SNIPPETS: Final = "allow-snippet-annotations"
STRICT_PATHS: Final = "strict-validate-path-type"


def value_problem(name: str, value: str) -> str:
    """Return why a value is invalid, or ""; any value is valid for an unknown name."""
    if name not in _FORMATS:
        return ""
    pattern, expected = _FORMATS[name]
    return "" if re.fullmatch(pattern, value) else f"its value must be {expected}"


def effective_options(annotations: Mapping[str, str], data: Mapping[str, str]) -> dict[str, str]:
    """Combine an Ingress's annotations, without their prefix, with the ConfigMap's data."""
    defaults = [(name, data[name]) for name in _FORMATS if name in data]
    pairs = (*defaults, *annotations.items())
    return {name: value for name, value in pairs if not value_problem(name, value)}


def switches(data: Mapping[str, str]) -> list[str]:
    """Return the directives of the ``http`` block that the ConfigMap sets."""
    return [
        f"{directive} {'on' if data[key] in TRUE else 'off'};"
        for key, directive in _SWITCHES.items()
        if data.get(key) in (*TRUE, *FALSE)
    ]


def config_map_warnings(data: Mapping[str, str]) -> Iterator[str]:
    """Yield one line for each key of the ConfigMap that has no effect, or closes Ingresses."""
    closures = dict(key_closures(data))
    for key, value in data.items():
        if key in closures:
            yield f"all Ingresses respond with 503: {closures[key]}"
        elif problem := value_problem(key, value):
            yield f"the key {key} has no effect: {problem}"
        elif key in _SWITCHES and value not in (*TRUE, *FALSE):
            yield f"the key {key} has no effect: its value must be true or false"
        elif key not in (*_FORMATS, *_SWITCHES, *DEFAULT_LISTS, ALLOW_SNIPPETS, STRICT_PATHS):
            yield f"the key {key} is not emulated: the built-in Ingress controller does not read it"
