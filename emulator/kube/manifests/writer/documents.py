"""Writes a YAML document (pure).

A string gets quotes if kubectl, PyYAML or the loader of cluster files would read it as another
type.  A ``Style`` changes only the layout.
"""

from __future__ import annotations

import re
from typing import Any, Final, NamedTuple

import yaml

from podwire.emulator.base.files.yamlloader import Loader
from podwire.emulator.kube.manifests.scalars import plain_scalar

_UNLIMITED_WIDTH: Final = 2**31 - 1
_TIME: Final = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ", re.ASCII)
# Parsers disagree on whether these are line breaks, unless they are escaped.
_UNICODE_BREAK: Final = re.compile("[\x85\u2028\u2029]")
_INDICATORS: Final = ("*", "&", "!")


class Style(NamedTuple):
    """The layout of a document."""

    # As Go's encoder does: double quotes, blocks for several lines, raw Unicode and no aliases.
    imitates_go: bool = False
    sorts_keys: bool = False
    # Longer lines are folded.
    width: int = 80
    # Whether a list or a mapping of scalars is written on one line.
    inlines_leaves: bool = False
    quotes_times: bool = True
    # The quote around a lone "*", "&" or "!".
    indicator_quote: str = "'"
    # libyaml is faster, but may be missing, and folds and escapes some strings differently.
    prefers_libyaml: bool = False


CONFIG_FILE: Final = Style()
CLUSTER_FILE: Final = Style(width=1000, inlines_leaves=True)
API_RESPONSE: Final = Style(sorts_keys=True, prefers_libyaml=True)
KUBECTL: Final = Style(imitates_go=True, sorts_keys=True, width=_UNLIMITED_WIDTH)
# Until about 2020.
OLD_KUBECTL: Final = KUBECTL._replace(width=80, quotes_times=False)
CALICOCTL: Final = KUBECTL._replace(indicator_quote='"')


def write_yaml(value: object, style: Style = CONFIG_FILE) -> str:
    """Return the document of a list or a mapping."""
    uses_libyaml = style.prefers_libyaml and hasattr(yaml, "CSafeDumper")
    text: str = yaml.serialize(
        _Representer(style).represent_data(value),
        Dumper=yaml.CSafeDumper if uses_libyaml else yaml.SafeDumper,
        width=style.width,
        allow_unicode=style.imitates_go,
    )
    return text


class _Representer(yaml.representer.SafeRepresenter):
    def __init__(self, style: Style) -> None:
        super().__init__(sort_keys=style.sorts_keys)
        self._style = style

    def ignore_aliases(self, data: Any) -> bool:
        return self._style.imitates_go or bool(super().ignore_aliases(data))

    def represent_data(self, data: Any) -> yaml.Node:
        node = super().represent_data(data)
        if self._style.inlines_leaves and isinstance(node, yaml.CollectionNode):
            items = data.values() if isinstance(data, dict) else data
            node.flow_style = not any(isinstance(each, dict | list | tuple) for each in items)
        return node

    def represent_str(self, data: str) -> yaml.ScalarNode:
        if not self._style.quotes_times and _TIME.fullmatch(data):
            return self.represent_scalar("tag:yaml.org,2002:timestamp", data)
        return self.represent_scalar("tag:yaml.org,2002:str", data, _quote(data, self._style))


_Representer.add_representer(str, _Representer.represent_str)


def _quote(text: str, style: Style) -> str | None:
    """Return the style of a scalar; with None, PyYAML adds the quotes that its own reader needs."""
    if _UNICODE_BREAK.search(text):
        return '"'
    if "\n" in text:
        return "|" if style.imitates_go else None
    if text in _INDICATORS:
        return style.indicator_quote
    if _resolves(yaml.SafeLoader, text):
        return '"' if style.imitates_go else None
    if _resolves(Loader, text) or not isinstance(plain_scalar(text), str):
        return '"' if style.imitates_go else "'"
    return None


def _resolves(loader: Any, text: str) -> bool:
    """Return whether a loader reads a text without quotes as something other than a string."""
    rules = loader.yaml_implicit_resolvers.get(text[:1], ())
    return any(pattern.match(text) for _, pattern in rules)
