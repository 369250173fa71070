"""The interface of DNS server plugins, and the plugin chain of a server block."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

import dns.rcode

from podwire.emulator.base.values import value_class
from podwire.emulator.userland.dns.core.message import Reply, under

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Mapping, Sequence

    from podwire.emulator.userland.dns.core.cluster import ClusterNames
    from podwire.emulator.userland.dns.core.corefile import Directive
    from podwire.emulator.userland.dns.core.message import Handling, Request

    Next = Callable[[Request], Handling]


class Plugin(Protocol):
    """One plugin of a server block; it answers a request or passes it to ``after``."""

    def handle(self, request: Request, after: Next) -> Handling: ...


@value_class
class Setup:
    """What a directive's function gets to make its plugin.

    ``zones`` are those of the server block; ``read`` returns the text of a file; ``log`` writes a
    line of the server's output; ``lookup`` answers a question as the whole server would; ``now``
    is the time in Unix seconds.
    """

    directive: Directive
    zones: tuple[str, ...]
    env: Mapping[str, str]
    read: Callable[[str], str]
    log: Callable[[str], None]
    now: Callable[[], float]
    rng: random.Random
    lookup: Next
    cluster: ClusterNames
    is_synced: Callable[[], bool]
    # Gets a plugin and its option without effect.
    on_unused: Callable[[str, str], None]
    addresses: tuple[str, ...] = ()

    def warn_unused(self, option: str) -> None:
        """Report that an option of the directive is accepted without its effect."""
        self.on_unused(self.directive.name, option)


@value_class
class Fallthrough:
    """For which names a plugin passes on what it does not know."""

    zones: tuple[str, ...] = ()

    def passes(self, name: str) -> bool:
        return any(under(name, zone) for zone in self.zones)


def matching_zone(name: str, zones: Sequence[str]) -> str:
    """The longest of the zones that the name is in, or ""."""
    return max((zone for zone in zones if under(name, zone)), key=len, default="")


def refuse(request: Request) -> Handling:
    """Reply with REFUSED, as CoreDNS does if no zone or plugin handles a request."""
    yield from ()
    return Reply(rcode=dns.rcode.REFUSED)


def chain(plugins: Sequence[Plugin]) -> Next:
    """One function for all: each plugin gets the following ones as ``after``."""
    handler: Next = refuse
    for plugin in reversed(plugins):
        handler = _link(plugin, handler)
    return handler


def _link(plugin: Plugin, after: Next) -> Next:
    return lambda request: plugin.handle(request, after)
