"""``ip address``."""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import Prefix, is_loopback
from podwire.emulator.net.stack.show.link import (
    render_ip_addr,
    render_ip_addr_brief,
    render_ip_addr_oneline,
)
from podwire.emulator.userland.shell.commands.ip import busybox, json_output
from podwire.emulator.userland.shell.commands.ip.common import (
    CommandError,
    Request,
    garbage,
    is_verb,
    next_word,
    not_emulated,
    parse_address,
    parse_network,
    parse_prefix,
    parse_scope,
    print_json,
    style_of,
    unknown_verb,
)
from podwire.emulator.userland.shell.commands.ip.link import select_links

if TYPE_CHECKING:
    from podwire.emulator.net.stack.records import AddrInfo, LinkInfo

# Flags that no emulated address has.
_ABSENT_FLAGS: Final = ("dynamic", "tentative", "deprecated", "dadfailed", "noprefixroute")
_NOT_EMULATED: Final = (
    "peer",
    "remote",
    "anycast",
    "metric",
    "noprefixroute",
    "nodad",
    "home",
    "autojoin",
)


def address(request: Request) -> None:
    """show, add, replace, delete, flush."""
    verb = request.verb
    if is_verb(verb, "show", "list", "lst"):
        _show(request)
    elif is_verb(verb, "add", "replace", "change", "delete"):
        _change(request)
    elif is_verb(verb, "flush"):
        if not request.words:
            raise CommandError("Flush requires arguments.")
        for each in reversed(_select(request)[1]):
            request.ns.addr_del(each.dev, each.ip, each.length)
    else:
        raise unknown_verb(request, "address")


def _select(request: Request) -> tuple[list[LinkInfo], list[AddrInfo]]:
    """The selected addresses, and the devices to show them under."""
    words, family = list(request.words), request.options.family
    addrs = [] if family in ("inet6", "link") else list(request.ns.addrs())
    of_links: list[str] = []
    while words:
        word = words.pop(0)
        if word == "to":
            prefix = parse_network(next_word(words, word))
            addrs, family = [each for each in addrs if each.ip in prefix], family or "inet"
        elif word == "scope":
            if (value := next_word(words, word)) != "all":
                scope = parse_scope(value)
                addrs = [each for each in addrs if each.scope == scope]
        elif word == "label":
            pattern = next_word(words, word)
            addrs = [each for each in addrs if fnmatchcase(each.dev, pattern)]
        elif word in ("primary", "secondary"):
            addrs = [each for each in addrs if each.secondary == (word == "secondary")]
        elif word in _ABSENT_FLAGS:
            addrs = []
        elif word in ("dev", "type", "master"):
            of_links += [word, next_word(words, word)]
        elif word != "permanent":  # which every address is
            of_links.append(word)
    links = select_links(request.ns, of_links)
    names = {link.name for link in links}
    addrs = [each for each in addrs if each.dev in names]
    # A device whose addresses are all filtered out is not shown.
    shown = {each.dev for each in addrs}
    if family == "link":
        shown = names
    elif not family:
        shown |= names - {each.dev for each in request.ns.addrs()}
    return [link for link in links if link.name in shown], addrs


def _show(request: Request) -> None:
    (links, addrs), options = _select(request), request.options
    inet_only = options.family == "inet" or "to" in request.words
    if options.json:
        items = [
            json_output.link(
                link,
                mode=False,
                statistics=options.statistics,
                details=options.details,
                hardware=not inet_only,
            )
            | {"addr_info": [json_output.address(each) for each in addrs if each.dev == link.name]}
            for link in links
        ]
        print_json(request, map(json_output.brief, items) if options.brief else items)
    elif options.oneline and not options.brief:
        request.ctx.out(render_ip_addr_oneline(addrs))
    elif request.ctx.style == "busybox":
        request.ctx.out(busybox.render_links(links, addrs))
    elif options.brief:
        request.ctx.out(render_ip_addr_brief(links, addrs))
    else:
        style = style_of(request.ctx)
        request.ctx.out(
            render_ip_addr(
                links,
                addrs,
                style=style,
                statistics=options.statistics,
                details=options.details,
                inet_only=inet_only,
            )
        )


def _parse_change(words: list[str]) -> dict[str, str]:
    given: dict[str, str] = {}
    while words:
        word = words.pop(0)
        if word in ("dev", "scope", "label", "brd", "broadcast"):
            given["brd" if word == "broadcast" else word] = next_word(words, word)
        elif word in ("valid_lft", "preferred_lft"):
            if next_word(words, word) != "forever":
                raise not_emulated("an address with a lifetime")
        elif word in _NOT_EMULATED:
            raise not_emulated(f'"{word}"')
        elif "local" in given:
            raise garbage(word, "local")
        else:
            given["local"] = next_word(words, word) if word == "local" else word
    if "dev" not in given:
        raise CommandError('Not enough information: "dev" argument is required.')
    if "local" not in given:
        raise CommandError("RTNETLINK answers: Invalid argument", 2)
    if given.get("label", given["dev"]) != given["dev"]:
        raise not_emulated("an address label")
    return given


def _change(request: Request) -> None:
    given, ns = _parse_change(list(request.words)), request.ns
    dev, (ip, length) = given["dev"], parse_prefix(given["local"])
    scope = parse_scope(given.get("scope", "host" if is_loopback(ip) else "global"))
    broadcast = None
    if given.get("brd") in ("+", "-"):
        subnet = Prefix.of(ip, length)
        if length <= 30:
            broadcast = subnet.broadcast if given["brd"] == "+" else subnet.network
    elif "brd" in given:
        broadcast = parse_address(given["brd"])
    lengths = [each.length for each in ns.addressing.of(dev) if each.ip == ip]
    if is_verb(request.verb, "delete"):
        ns.addr_del(dev, ip, lengths[0] if lengths and "/" not in given["local"] else length)
    elif is_verb(request.verb, "add") or length not in lengths:
        # Replacing an address that exists changes only its lifetimes.
        ns.addr_add(dev, ip, length, scope=scope, broadcast=broadcast)
