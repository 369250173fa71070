"""``bind``: the addresses on which a server block listens."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.dns.core.cluster import canonical, is_address

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.emulator.userland.dns.core.corefile import Directive

ANY_ADDRESS: Final = "::"  # of both families


def bound_addresses(directives: Iterable[Directive], own: Sequence[str]) -> tuple[str, ...]:
    """Return the addresses of a block's ``bind`` directives; ``own`` are the pod's."""
    binds = [directive for directive in directives if directive.name == "bind"]
    found: list[str] = []
    for directive in binds:
        if not directive.args:
            raise directive.error("at least one address or interface name is expected")
        excluded: list[str] = []
        for line in directive.block:
            name, *rest = (word.text for word in line.words)
            if name != "except":
                raise line.error(f'plugin/bind: invalid option "{name}"')
            if not rest:
                raise line.error("plugin/bind: at least one address must be given to except")
            excluded += _resolve(rest, directive, own)
        found += [ip for ip in _resolve(directive.args, directive, own) if ip not in excluded]
    if binds and not found:
        raise binds[0].error("no address is left to listen on")
    return tuple(dict.fromkeys(found)) or (ANY_ADDRESS,)


def _resolve(words: Iterable[str], directive: Directive, own: Sequence[str]) -> list[str]:
    loopback = [ip for ip in own if ip in ("127.0.0.1", "::1")]
    # CoreDNS skips link-local addresses.
    others = [ip for ip in own if ip not in loopback and not ip.startswith("fe80:")]
    interfaces = {"lo": loopback or ["127.0.0.1"], "eth0": others}
    found: list[str] = []
    for word in words:
        if word not in interfaces and not is_address(word):
            raise directive.error(
                f'not a valid IP address or interface name: "{word}" (interfaces other than lo '
                "and eth0 are not emulated)"
            )
        found += interfaces.get(word, (ANY_ADDRESS if word == "0.0.0.0" else canonical(word),))
    return found
