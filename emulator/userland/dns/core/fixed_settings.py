"""Says what CoreDNS does instead of the flags, plugins and options that have no effect."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.setting_tables import (
    ACCEPTED,
    USUAL_LOG,
    Fixed,
    each_of,
    entry_of,
    flags_of,
    ignored_flags,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.emulator.base.setting_tables import Table

_FLAGS: Final[Table] = {
    "conf": ACCEPTED,
    **each_of("dns.port p", Fixed("a server block without a port listens on 53", "53")),
    "quiet": Fixed(USUAL_LOG, "false"),
    "pidfile": Fixed("no such file is written"),
}
# By plugin, or by plugin and option.
_COREFILE: Final[Table] = {
    "bufsize": Fixed("only the client's buffer limits a UDP response"),
    "cancel": Fixed("queries are not cancelled after a deadline"),
    **each_of("debug errors.*", Fixed(USUAL_LOG)),
    "metadata": Fixed("plugins get no metadata"),
    "minimal": Fixed("responses keep all their sections"),
    "multisocket": Fixed("each port has one socket"),
    "timeouts": Fixed("connections have the default timeouts"),
    "reload.jitter": Fixed("the Corefile is checked at exact intervals"),
    "cache.prefetch": Fixed("an entry is fetched again only after it has expired"),
    "cache.serve_stale": Fixed("expired entries are never served"),
    "cache.keepttl": Fixed("the TTLs of cached answers count down"),
    "forward.prefer_udp": Fixed("a query is forwarded with the client's protocol"),
    **each_of("forward.expire forward.multi_conn_manager", Fixed("connections are not reused")),
    "forward.*": Fixed("upstream servers get no health checks, and each query tries them in turn"),
    "kubernetes.*": Fixed("it is obsolete, and current versions of CoreDNS reject it"),
    "loadbalance.*": Fixed("all records are shuffled alike"),
}


def ignored_settings(argv: Sequence[str], unused: Iterable[tuple[str, str]]) -> list[str]:
    """Describe the settings without effect; ``unused`` has plugins, each with an option or ""."""
    found = [*ignored_flags(flags_of(argv[1:], ("quiet",)), _FLAGS)]
    for plugin, option in unused:
        entry = entry_of(_COREFILE, f"{plugin}.{option}" if option else plugin)
        name = f"the option {option} of {plugin}" if option else f"the plugin {plugin}"
        found.append(f"{name} in the Corefile ({entry.instead})")
    return [*dict.fromkeys(found)]
