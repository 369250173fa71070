"""Decides whether the controller's admission webhook accepts an Ingress; pure."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.go.booleans import parse_bool
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.userland.ingress.core.rules import ANY_HOST, PREFIX, options_of
from podwire.emulator.userland.ingress.core.settings import ALLOW_SNIPPETS, STRICT_PATHS

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object

_PLAIN_PATH: Final = re.compile(r"/[A-Za-z0-9._/-]*")


def objections(
    ingress: Object, served: Iterable[Object], settings: Mapping[str, str], release: str
) -> Iterator[str]:
    """Yield ingress-nginx's errors; ``settings`` is the data of the controller's ConfigMap."""
    version, paths = [*map(int, release.split("."))], [*_paths(ingress)]

    def is_set(key: str, *, default: bool) -> bool:
        value = parse_bool(settings.get(key, ""))
        return default if value is None else value

    for _, path, kind in paths if is_set(STRICT_PATHS, default=version >= [1, 12]) else ():
        if kind in ("Exact", "Prefix") and not _PLAIN_PATH.fullmatch(path):
            yield f"ingress contains invalid paths: path {path} cannot be used with pathType {kind}"
    for name in () if is_set(ALLOW_SNIPPETS, default=version < [1, 9]) else options_of(ingress):
        if name.endswith("-snippet"):
            yield (
                f"{PREFIX}{name} annotation cannot be used. Snippet directives are disabled by "
                "the Ingress administrator"
            )
    wanted = {(host, path) for host, path, _ in paths}
    for other in served:
        # A canary may share the paths of its main Ingress.
        is_canary = {parse_bool(options_of(each).get("canary", "")) for each in (ingress, other)}
        if key_of(other) == key_of(ingress) or is_canary not in ({None}, {True}):
            continue
        for host, path, _ in _paths(other):
            if (host, path) in wanted:
                owner = key_of(other)
                yield f'host "{host}" and path "{path}" is already defined in ingress {owner}'


def _paths(ingress: Object) -> Iterator[tuple[str, str, str]]:
    """Yield the host, path and pathType of each rule."""
    for rule in items(ingress, "spec", "rules"):
        for each in items(rule, "http", "paths"):
            yield rule.get("host") or ANY_HOST, each.get("path") or "/", each.get("pathType", "")
