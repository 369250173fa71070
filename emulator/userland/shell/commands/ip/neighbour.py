"""``ip neighbour``."""

from __future__ import annotations

from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.stack.records import NeighState
from podwire.emulator.net.stack.show.neigh import render_ip_neigh
from podwire.emulator.userland.shell.commands.ip.common import (
    CommandError,
    Request,
    check_device,
    is_verb,
    next_word,
    parse_address,
    parse_hardware,
    split_device,
    unknown_verb,
)


def neighbour(request: Request) -> None:
    """show, add, replace, delete, flush."""
    verb = request.verb
    if is_verb(verb, "show", "list", "lst"):
        dev, rest = split_device(request)
        if dev:
            check_device(request.ns, dev)
        wanted = ""
        pairs = dict(zip(rest[::2], rest[1::2], strict=False))
        state = pairs.get("nud", "")
        if rest and rest[0] not in ("nud", "to", "proxy"):
            wanted = rest[0]
        wanted = pairs.get("to", wanted)
        within = Prefix.parse(wanted, strict=False) if wanted else None
        entries = [
            entry
            for entry in request.ns.neighs()
            if (within is None or entry.ip in within)
            and (not state or state == "all" or entry.state.lower() == state.lower())
        ]
        request.ctx.out(render_ip_neigh(entries, dev=dev))
        return
    if not is_verb(verb, "add", "replace", "change", "delete", "flush"):
        raise unknown_verb(request, "neighbour")
    if is_verb(verb, "flush"):
        dev, _ = split_device(request)
        for each in request.ns.neighs():
            if (not dev or each.dev == dev) and each.state not in ("PERMANENT", "NOARP"):
                request.ns.neigh_del(each.dev, each.ip)
        return
    words = list(request.words)
    dev, address, mac, state = "", "", None, "PERMANENT"
    while words:
        word = words.pop(0)
        match word:
            case "dev":
                dev = next_word(words, word)
            case "lladdr":
                mac = parse_hardware(next_word(words, word))
            case "nud":
                given = next_word(words, word)
                state = given.upper()
                if state not in NeighState.__members__:
                    raise CommandError(f'Error: argument "{given}" is wrong: nud state is bad')
            case _:
                address = word
    if not address or not dev:
        raise CommandError("Device and destination are required arguments.")
    check_device(request.ns, dev)
    if is_verb(verb, "delete"):
        request.ns.neigh_del(dev, parse_address(address))
    else:
        request.ns.neigh_replace(dev, parse_address(address), mac, state)
