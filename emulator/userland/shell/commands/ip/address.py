"""``ip address``."""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.addr import Prefix, ip_version, is_loopback
from podwire.emulator.net.stack.show.link import (
    address_flags,
    all_addresses,
    as_in_inet6_dump,
    render_ip_addr,
    render_ip_addr_brief,
    render_ip_addr_oneline,
)
from podwire.emulator.userland.shell.commands.ip import busybox, json_output
from podwire.emulator.userland.shell.commands.ip.common import (
    ALL_ADDRESSES,
    VERSIONS,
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

# The flags that select addresses; no emulated address has those of the second line.
_FLAGS: Final = (
    *("secondary", "nodad", "tentative", "dadfailed"),
    *("dynamic", "deprecated", "noprefixroute", "optimistic", "home", "mngtmpaddr", "autojoin"),
)
_FLAG_ALIASES: Final = {"primary": "-secondary", "temporary": "secondary", "permanent": "-dynamic"}
_NOT_EMULATED: Final = (
    "peer",
    "remote",
    "anycast",
    "metric",
    "noprefixroute",
    "optimistic",
    "mngtmpaddr",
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
        for each in reversed(_select(request).addrs):
            request.ns.addr_del(each.dev, each.ip, each.length)
    else:
        raise unknown_verb(request, "address")


class _Selection(NamedTuple):
    """Addresses, the devices to show them under, and whether they are of one family only."""

    links: list[LinkInfo]
    addrs: list[AddrInfo]
    has_one_family: bool
    has_device: bool


def _select(request: Request) -> _Selection:
    words, family = list(request.words), request.options.family
    version, every = VERSIONS.get(family, 0), all_addresses(request.ns)
    addrs = [] if family == "link" else [a for a in every if version in (0, ip_version(a.ip))]
    of_links: list[str] = []
    while words:
        word = words.pop(0)
        flag = _FLAG_ALIASES.get(word, word)
        if word == "to":
            if (value := next_word(words, word)) not in ALL_ADDRESSES:
                prefix = parse_network(value, version)
                addrs, version = [each for each in addrs if each.ip in prefix], prefix.version
        elif word == "scope":
            if (value := next_word(words, word)) != "all":
                scope = parse_scope(value)
                addrs = [each for each in addrs if each.scope == scope]
        elif word == "label":
            pattern = next_word(words, word)
            addrs = [each for each in addrs if fnmatchcase(each.dev, pattern)]
        elif (name := flag.removeprefix("-")) in _FLAGS:
            addrs = [each for each in addrs if (name in address_flags(each)) == (name == flag)]
        elif word in ("dev", "type", "master"):
            of_links += [word, next_word(words, word)]
        else:
            of_links.append(word)
    links = select_links(request.ns, list(of_links))
    names = {link.name for link in links}
    addrs = [each for each in addrs if each.dev in names]
    # A device whose addresses are all filtered out is not shown.
    shown = {each.dev for each in addrs}
    if family == "link":
        shown = names
    elif not version:
        shown |= names - {each.dev for each in every}
    links = [link for link in links if link.name in shown]
    return _Selection(links, addrs, bool(version), bool(set(of_links) - {"up"}))


def _show(request: Request) -> None:
    (links, addrs, has_one_family, has_device), options = _select(request), request.options
    # The kernel describes devices with fewer attributes in a dump of the family inet6.
    if options.version == 6 and not has_device:
        links = [as_in_inet6_dump(link) for link in links]
    if options.json:
        items = [
            json_output.link(
                link,
                mode=False,
                statistics=options.statistics,
                details=options.details,
                hardware=not has_one_family,
            )
            | {"addr_info": [json_output.address(each) for each in addrs if each.dev == link.name]}
            for link in links
        ]
        print_json(request, map(json_output.brief, items) if options.brief else items)
    elif options.oneline and not options.brief:
        request.ctx.out(render_ip_addr_oneline(addrs))
    elif request.ctx.style == "busybox":
        request.ctx.out(busybox.render_links(links, addrs, hardware=options.version != 6))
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
                inet_only=has_one_family,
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
        elif word == "nodad":
            given[word] = word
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
    dev, (ip, length) = given["dev"], parse_prefix(given["local"], request.options.version)
    version, nodad = ip_version(ip), "nodad" in given
    if version == 6 and "brd" in given:
        raise CommandError("Broadcast can be set only for IPv4 addresses", 1)
    if version == 4 and nodad:
        request.ctx.err("Warning: nodad option can be set only for IPv6 addresses\n")
        nodad = False
    scope = parse_scope(given.get("scope", "host" if is_loopback(ip) else "global"))
    broadcast = None
    if given.get("brd") in ("+", "-"):
        subnet = Prefix.of(ip, length)
        if length <= 30:
            broadcast = subnet.broadcast if given["brd"] == "+" else subnet.network
    elif "brd" in given:
        broadcast = parse_address(given["brd"], 4)
    lengths = [each.length for each in ns.addrs(version) if (each.dev, each.ip) == (dev, ip)]
    if is_verb(request.verb, "delete"):
        takes_any_length = version == 4 and lengths and "/" not in given["local"]
        ns.addr_del(dev, ip, lengths[0] if takes_any_length else length)
    elif is_verb(request.verb, "add") or not (lengths if version == 6 else length in lengths):
        # Replacing an address that exists changes only its lifetimes.
        ns.addr_add(dev, ip, length, scope=scope, broadcast=broadcast, nodad=nodad)
