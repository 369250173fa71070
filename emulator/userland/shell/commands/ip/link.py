"""``ip link``."""

from __future__ import annotations

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.stack.show.link import render_ip_link, render_ip_link_brief
from podwire.emulator.userland.shell.commands.ip import busybox
from podwire.emulator.userland.shell.commands.ip.common import (
    CommandError,
    Request,
    check_shown_device,
    is_verb,
    next_word,
    parse_hardware,
    parse_number,
    split_device,
    style_of,
    unknown_verb,
)

_LINK_WORDS = (
    *("dev", "name", "link", "type", "address", "mtu", "id", "local", "remote", "dstport"),
    *("srcport", "netns", "ageing", "ttl"),
)


def link(request: Request) -> None:
    """show, set, add, delete."""
    verb = request.verb
    if is_verb(verb, "show", "list", "lst"):
        dev, rest = split_device(request)
        pairs = dict(zip(rest[::2], rest[1::2], strict=False))
        kind, master = pairs.pop("type", ""), pairs.pop("master", "")
        if rest and not kind and not master:
            dev = dev or rest[0]
        if dev:
            check_shown_device(request.ns, dev)
        links = [
            link
            for link in request.ns.links()
            if (not dev or link.name == dev)
            and (not kind or link.kind == kind)
            and (not master or link.master == master)
        ]
        options = request.options
        if request.ctx.style == "busybox":
            text = busybox.render_links(links)
        elif options.brief:
            text = render_ip_link_brief(links)
        else:
            text = render_ip_link(
                links,
                style=style_of(request.ctx),
                statistics=options.statistics,
                details=options.details,
                oneline=options.oneline,
            )
        request.ctx.out(text)
    elif is_verb(verb, "set"):
        _link_set(request)
    elif is_verb(verb, "add"):
        _link_add(request)
    elif is_verb(verb, "delete"):
        words = [word for word in request.words if word != "dev"]
        if not words:
            raise CommandError('Not enough information: "dev" argument is required.')
        request.ns.link_del(words[0])
    else:
        raise unknown_verb(request, "link")


def _link_set(request: Request) -> None:
    words, ns = list(request.words), request.ns
    if words[:1] == ["dev"]:
        words.pop(0)
    if not words:
        raise CommandError('Not enough information: "dev" argument is required.')
    name = words.pop(0)
    if all(link.name != name for link in ns.links()):
        raise UsageError(f'Cannot find device "{name}"')
    while words:
        word = words.pop(0)
        if word in ("up", "down"):
            ns.link_set(name, up=word == "up")
            continue
        if word == "nomaster":
            ns.link_set(name, master="")
            continue
        value = next_word(words, word)
        match word:
            case "mtu":
                ns.link_set(name, mtu=parse_number(value, "mtu"))
            case "address":
                ns.link_set(name, mac=parse_hardware(value))
            case "master":
                ns.link_set(name, master=value)
            case "name":
                ns.link_set(name, new_name=value)
                name = value
            case "netns":
                ns.link_set(name, netns=value)
            case "hairpin":
                ns.link_set(name, hairpin=value == "on")
            case "txqueuelen" | "qlen" | "txqlen":
                ns.link_set(name, txqlen=parse_number(value, "txqueuelen"))
            case "type" | "arp" | "multicast" | "promisc":
                continue
            case _:
                raise CommandError(f'Error: either "dev" is duplicate, or "{word}" is a garbage.')


def _link_add(request: Request) -> None:
    words = list(request.words)
    name = kind = ""
    attrs: dict[str, object] = {}
    mac: bytes | None = None
    mtu: int | None = None
    while words:
        word = words.pop(0)
        if word in ("nolearning", "learning"):
            attrs["learning"] = word == "learning"
            continue
        if word == "peer":
            if words[:1] == ["name"]:
                words.pop(0)
            attrs["peer"] = next_word(words, "peer")
            continue
        if word not in _LINK_WORDS:
            if name:
                raise CommandError(f'Error: either "dev" is duplicate, or "{word}" is a garbage.')
            name = word
            continue
        value = next_word(words, word)
        match word:
            case "type":
                kind = value
            case "name":
                name = value
            case "dev" | "link":
                if kind or name:
                    attrs["dev"] = value
                else:
                    name = value
            case "address":
                mac = parse_hardware(value)
            case "mtu":
                mtu = parse_number(value, "mtu")
            case "id":
                attrs["vni"] = parse_number(value, "id")
            case "local" | "remote":
                attrs[word] = parse_ip(value)
            case "dstport":
                attrs["port"] = parse_number(value, "dstport")
            case "srcport":
                attrs["srcport"] = (
                    parse_number(value, word),
                    parse_number(next_word(words, word), word),
                )
            case "netns":
                attrs["peer_ns"] = value
            case "ageing":
                attrs["ageing_s"] = parse_number(value, "ageing")
            case "ttl":
                attrs["ttl"] = 0 if value in ("auto", "inherit") else parse_number(value, "ttl")
    if not kind:
        raise CommandError('Not enough information: "type" argument is required')
    if not name:
        raise CommandError('Not enough information: "dev" argument is required.')
    request.ns.link_add(name, kind, mac=mac, mtu=mtu, **attrs)
