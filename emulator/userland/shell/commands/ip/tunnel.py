"""``ip tunnel``, the older command for IP-in-IP devices."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.stack.show.link import render_ip_tunnel
from podwire.emulator.userland.shell.commands.ip.common import (
    CommandError,
    is_verb,
    next_word,
    not_emulated,
    parse_address,
    parse_number,
    style_of,
    unknown_verb,
)

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.ip.common import Request


def tunnel(request: Request) -> None:
    """show, add, delete."""
    verb, ns = request.verb, request.ns
    name, attrs = _parse(request)
    if is_verb(verb, "show", "list", "lst"):
        links = [link for link in ns.links() if not name or link.name == name]
        if request.options.json:
            raise not_emulated("-json for tunnels")
        if name and not links:
            raise UsageError(f'Cannot find device "{name}"')
        links = [link for link in links if all(getattr(link, k) == v for k, v in attrs.items())]
        request.ctx.out(render_ip_tunnel(links, style=style_of(request.ctx)))
    elif is_verb(verb, "add"):
        if not name:
            raise CommandError("cannot determine tunnel mode (ipip, gre, vti or sit)", 1)
        ns.link_add(name, "ipip", **attrs)  # type: ignore[arg-type]  # all of them numbers
    elif is_verb(verb, "delete"):
        if ns.link(name).kind != "ipip":
            raise UsageError(f'delete tunnel "{name}" failed: Operation not supported')
        ns.link_del(name)
    else:
        raise unknown_verb(request, "tunnel")


def _parse(request: Request) -> tuple[str, dict[str, int]]:
    words, name, lower = list(request.words), "", ""
    attrs: dict[str, int] = {}
    while words:
        word = words.pop(0)
        match word:
            case "name":
                name = next_word(words, word)
            case "mode":
                mode = next_word(words, word)
                if mode not in ("ipip", "ip/ip", "any", "any/ip"):
                    raise CommandError(f'Unknown tunnel mode "{mode}"')
            case "local" | "remote":
                value = next_word(words, word)
                attrs[word] = 0 if value == "any" else parse_address(value, 4)
            case "ttl" | "hoplimit":
                value = next_word(words, word)
                attrs["ttl"] = 0 if value == "inherit" else parse_number(value, "ttl")
            case "dev":
                lower = request.ns.link(next_word(words, word)).name
            case "nopmtudisc":
                pass  # how every tunnel works
            case "pmtudisc" | "tos" | "dsfield" | "key" | "ikey" | "okey" | "csum" | "seq":
                raise not_emulated(f'"{word}"')
            case _:
                if name:
                    raise CommandError(
                        f'Error: either "name" is duplicate, or "{word}" is a garbage.'
                    )
                name = word
    route = request.ns.route_output(attrs.get("remote", 0))
    if lower and (route is None or route.dev != lower):
        raise not_emulated(
            "binding a tunnel to a device that is not on the route to its remote address"
        )
    return name, attrs
