"""Generates rules with regular expressions and filters, and requests that come close to them.

Gateway API leaves two things about expressions to each implementation, and the rules avoid both:
every expression is anchored, and no request meets two rules, except for a last one for any request.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final
from urllib.parse import quote

from tests.support.gateways import Object, backend, filter_of, modifier, regex, rule

if TYPE_CHECKING:
    import random

# Expressions, each with values that match it and values that almost do.
_PARTS: Final = {
    "[0-9]+": ("7", "42", "4x", ""),
    r"\d{2,3}": ("12", "123", "1", "1234"),
    "(cat|dog)s?": ("cat", "dogs", "cats", "cow"),
    "(?i:ab)": ("ab", "AB", "Ab", "ba"),
    r"v\.[^-]": ("v.1", "v.a", "vx1", "v.-"),
    r"\Qa+\E.*": ("a+", "a+z", "aa", "a"),
    r"[[:upper:]]\pL": ("Ab", "AB", "aB", "A1"),
}
_FULL_PATH: Final = {"type": "ReplaceFullPath", "replaceFullPath": "/full"}
# It makes echo-basic send the header Out.
_RETURNED: Final = "X-Echo-Set-Header=Out:app"
REQUESTS_PER_RULE: Final = 4


def generate(rng: random.Random, host: str, count: int) -> tuple[list[Object], list[str]]:
    """Return rules, and requests in the form ``GET HOST TARGET NAME=VALUE …``."""
    rules, requests = [rule("c")], []
    for number in range(count):
        of_path, of_header, of_query = rng.choices([*_PARTS], k=3)
        match: Object = {"path": regex(f"^/r{number}/{of_path}$")}
        if rng.random() < 0.3:
            match["path"] = {"type": "PathPrefix", "value": f"/r{number}"}
        if rng.random() < 0.4:
            match["headers"] = [regex(f"^{of_header}$", name="V")]
        if rng.random() < 0.4:
            match["queryParams"] = [regex(f"^{of_query}$", name="q")]
        filters = _filters(rng, f"r{number}")
        cut = rng.randint(0, len(filters))
        backends = [backend(rng.choice("ab"), filters=filters[cut:])]
        rules.append({"matches": [match], "filters": filters[:cut], "backendRefs": backends})
        for _ in range(REQUESTS_PER_RULE):
            target = f"/r{number}/{_value(rng, of_path)}?q={quote(_value(rng, of_query))}"
            headers = [f"V={_value(rng, of_header)}"]
            headers += [each for each in ("Mark=client", _RETURNED) if rng.random() < 0.5]
            requests.append(" ".join(("GET", host, target, *headers)))
    return rules, requests


def without_backend_filters(generated: Object) -> Object:
    """Return an equivalent rule, whose only backend has left its filters to the rule."""
    (only,) = generated["backendRefs"]
    filters = [*generated["filters"], *only.get("filters", ())]
    return generated | {"filters": filters, "backendRefs": [backend(only["name"])]}


def _value(rng: random.Random, part: str) -> str:
    return rng.choices(_PARTS[part], weights=(4, 4, 1, 1))[0]


def _filters(rng: random.Random, value: str) -> list[Object]:
    """Return some filters in any order; ``value`` shows in their results."""
    filters = []
    for direction, name in (("Request", "Mark"), ("Response", "Out")):
        name = rng.choice([name, name.lower()])
        changes = [{name: value}, {"add": {name: value}}, {"remove": [name]}]
        filters.append(modifier(direction, **rng.choice(changes)))
    rewrite = rng.choice([{"hostname": f"{value}.test"}, {"path": _FULL_PATH}])
    filters.append(filter_of("URLRewrite", **rewrite))
    return rng.sample(filters, rng.randint(0, len(filters)))
