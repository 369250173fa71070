"""``ip address``."""

from __future__ import annotations

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.stack.show.link import (
    render_ip_addr,
    render_ip_addr_brief,
    render_ip_addr_oneline,
)
from podwire.emulator.userland.shell.commands.ip import busybox
from podwire.emulator.userland.shell.commands.ip.common import (
    CommandError,
    Request,
    check_shown_device,
    is_verb,
    next_word,
    split_device,
    style_of,
    unknown_verb,
)
from podwire.emulator.userland.shell.context import whole_number


def address(request: Request) -> None:
    """show, add, delete, flush."""
    verb = request.verb
    if is_verb(verb, "show", "list", "lst"):
        dev, rest = split_device(request)
        if not dev and rest and rest[0] not in ("up", "type", "scope", "to", "master"):
            dev = rest[0]
        if dev:
            check_shown_device(request.ns, dev)
        request.ctx.out(_addresses(request, dev))
    elif is_verb(verb, "add", "replace", "change"):
        _address_change(request, remove=False)
    elif is_verb(verb, "delete"):
        _address_change(request, remove=True)
    elif is_verb(verb, "flush"):
        dev, rest = split_device(request)
        dev = dev or (rest[0] if rest else "")
        if not dev:
            raise CommandError("Flush requires arguments.")
        for each in [a for a in request.ns.addrs() if a.dev == check_shown_device(request.ns, dev)]:
            request.ns.addr_del(dev, each.ip, each.length)
    else:
        raise unknown_verb(request, "address")


def _addresses(request: Request, dev: str) -> str:
    ns, options = request.ns, request.options
    if options.family == "inet6":
        return ""
    links = [link for link in ns.links() if not dev or link.name == dev]
    addrs = [each for each in ns.addrs() if not dev or each.dev == dev]
    if request.ctx.style == "busybox":
        return busybox.render_links(links, addrs)
    if options.brief:
        return render_ip_addr_brief(links, addrs)
    if options.oneline:
        return render_ip_addr_oneline(addrs)
    return render_ip_addr(
        links,
        addrs,
        style=style_of(request.ctx),
        statistics=options.statistics,
        inet_only=options.family == "inet",
    )


def _address_change(request: Request, *, remove: bool) -> None:
    words = list(request.words)
    dev = text = ""
    scope = "global"
    broadcast: int | None = None
    plus = False
    while words:
        word = words.pop(0)
        match word:
            case "dev":
                dev = next_word(words, word)
            case "scope":
                scope = next_word(words, word)
            case "brd" | "broadcast":
                value = next_word(words, word)
                plus = value == "+"
                broadcast = None if plus else parse_ip(value)
            case "noprefixroute" | "label" | "local":
                if word == "local":
                    text = next_word(words, word)
            case _:
                text = word
    if not dev:
        raise CommandError('Not enough information: "dev" argument is required.')
    if not text:
        raise CommandError("RTNETLINK answers: Invalid argument", 2)
    ip_text, _, length_text = text.partition("/")
    try:
        address, length = parse_ip(ip_text), whole_number(length_text or "32")
    except UsageError:
        length = None
    if length is None or length > 32:
        raise CommandError(f'Error: any valid prefix is expected rather than "{text}".', 1)
    if plus:
        broadcast = Prefix.of(address, length).broadcast
    if remove:
        request.ns.addr_del(dev, address, length)
    else:
        request.ns.addr_add(dev, address, length, scope=scope, broadcast=broadcast)
