"""Finds what Podwire accepts in a configuration, but a real node does not (pure).

Sources: libcni/conf.go in containernetworking/cni, and opts.go in containerd/go-cni.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.cni.versions import parse_version

if TYPE_CHECKING:
    from collections.abc import Iterator

_REJECTED: Final = "a real node rejects this file and is NotReady, because"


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

    if "cniVersions" not in document:
        return
    offered = document["cniVersions"]
    if not is_conflist and not has_list:
        yield "'cniVersions' has no effect outside a .conflist; set 'cniVersion' instead"
    elif not isinstance(offered, list) or not all(map(parse_version, offered)):
        yield f"{_REJECTED} 'cniVersions' is not a list of versions; write it like [\"1.0.0\"]"
