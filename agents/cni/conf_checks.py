"""Finds what Podwire accepts in a configuration, but a real node does not (pure).

Sources: libcni/conf.go in containernetworking/cni, and opts.go in containerd/go-cni.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.cni.plugin_checks import plugin_problems
from podwire.agents.cni.versions import parse_version

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

_REJECTED: Final = "a real node rejects this file and is NotReady, because"
_NO_PODS: Final = "a real node cannot start pods, because"
_NETWORK_NAME: Final = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]*")


def conf_warnings(document: dict[str, Any], *, is_conflist: bool) -> Iterator[str]:
    """Yield each problem with its remedy; ``is_conflist`` refers to the file's extension."""
    has_list = "plugins" in document
    if is_conflist and not has_list:
        yield f"{_REJECTED} a .conflist needs a list of 'plugins'; rename it to end in .conf"
    elif has_list and not is_conflist:
        effect = "a real node ignores 'plugins', because" if document.get("type") else _REJECTED
        yield f"{effect} only a .conflist can have a list of plugins; rename it to end in .conflist"

    if not isinstance(document.get("cniVersion", ""), str):
        yield f"{_REJECTED} 'cniVersion' is not a string; write it like \"1.0.0\""

    if not _NETWORK_NAME.fullmatch(document["name"]):
        yield f"{_NO_PODS} 'name' is invalid; use letters and digits, and after them _, . or -"

    if "cniVersions" not in document:
        return
    offered = document["cniVersions"]
    if not is_conflist and not has_list:
        yield "'cniVersions' has no effect outside a .conflist; set 'cniVersion' instead"
    elif not isinstance(offered, list) or not all(map(parse_version, offered)):
        yield f"{_REJECTED} 'cniVersions' is not a list of versions; write it like [\"1.0.0\"]"


def chain_warnings(plugins: Iterable[dict[str, Any]]) -> Iterator[str]:
    """Yield the problems of the plugins' own sections, as the plugins would receive them."""
    for plugin in plugins:
        capabilities = plugin.get("capabilities") or {}
        values = capabilities.values() if isinstance(capabilities, dict) else [capabilities]
        if not all(isinstance(each, bool | None) for each in values):
            yield f"{_REJECTED} a capability is not a boolean; write true or false, without quotes"
        for problem in plugin_problems(plugin):
            yield f"{_NO_PODS} {problem}"
