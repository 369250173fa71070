"""``ip rule``."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.stack.ip.rules import FULL_MASK, Rule, default_rules
from podwire.emulator.userland.shell.commands.ip import json_output
from podwire.emulator.userland.shell.commands.ip.common import (
    CommandError,
    Request,
    is_verb,
    next_word,
    not_emulated,
    parse_prefix,
    parse_table,
    parse_u32,
    print_json,
    unknown_verb,
    wrong,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.stack.netns import NetNs

_NOT_EMULATED: Final = (
    *("tos", "dsfield", "ipproto", "sport", "dport", "uidrange", "tun_id", "l3mdev", "realms"),
    *("protocol", "proto", "nat", "map-to", "suppress_ifgroup"),
)


def rule(request: Request) -> None:
    """show, add, delete, flush."""
    verb, ns = request.verb, request.ns
    if verb == "help":
        raise CommandError("Usage: ip rule { add | del } SELECTOR ACTION")
    if verb in ("save", "restore"):
        raise not_emulated(f'"ip rule {verb}"')
    if not is_verb(verb, "list", "lst", "show", "add", "delete", "flush"):
        raise unknown_verb(request, "rule")
    version = request.options.version or 4
    given = _parse(list(request.words), version)
    if is_verb(verb, "add"):
        policy = ns.routing_policy(version)
        new = replace(Rule(policy.next_pref()), **given)
        policy.add(replace(new, table=new.table or "main") if new.action == "lookup" else new)
        return
    rules = rules_of(ns, version)
    selected = [each for each in rules if replace(each, **given) == each]
    if is_verb(verb, "delete"):
        if not request.words:
            raise CommandError('"ip rule del" requires arguments.')
        if not selected:
            raise UsageError("RTNETLINK answers: No such file or directory")
        ns.routing_policy(version).delete(selected[0])
    elif is_verb(verb, "flush"):
        for each in selected:
            if each.pref:
                ns.routing_policy(version).delete(each)
    else:
        _show(request, selected, {each.pref for each in rules})


def rules_of(ns: NetNs, version: int) -> Sequence[Rule]:
    """The rules of an IP version, without making lookups follow them."""
    layer = ns.v6 if version == 6 else ns.v4
    if layer is not None and layer.policy is not None:
        return layer.policy.rules
    return default_rules(version)


def _show(request: Request, rules: list[Rule], prefs: set[int]) -> None:
    names = {name for each in rules for name in (each.iif, each.oif) if name}
    detached = tuple(names - request.ns.devices.keys())
    if request.options.json:
        print_json(request, (json_output.rule(each, detached) for each in rules))
        return
    for each in rules:
        text = each.text(detached, unresolved=each.goto not in prefs)
        request.ctx.out(f"{each.pref}:\t{text}\n")


def _parse(words: list[str], version: int) -> dict[str, Any]:
    """The fields of a Rule that the words give."""
    given: dict[str, Any] = {}
    while words:
        word = words.pop(0)
        match word:
            case "not":
                given["invert"] = True
            case "from" | "to":
                prefix = parse_prefix(next_word(words, word), 6 if version == 6 else 0)
                if prefix.version != version:
                    end = "source" if word == "from" else "dst"
                    raise UsageError(f"Error: Invalid {end} address.")
                if prefix.length:
                    given["src" if word == "from" else "dst"] = prefix
            case "pref" | "preference" | "prio" | "priority" | "order":
                given["pref"] = _number(next_word(words, word), "preference")
            case "fwmark":
                mark, slash, mask = next_word(words, word).partition("/")
                given["mark"] = _number(mark, "fwmark")
                given["mask"] = (
                    _number(mask, "fwmask") if slash else FULL_MASK * bool(given["mark"])
                )
            case "iif" | "dev" | "oif":
                given["oif" if word == "oif" else "iif"] = next_word(words, word)
            case "lookup" | "table":
                given["table"] = parse_table(next_word(words, word), "invalid table ID")
            case "suppress_prefixlength" | "sup_pl":
                given["suppress_prefixlength"] = _number(next_word(words, word), word)
            case "goto":
                given |= {"action": word, "goto": _number(next_word(words, word), "goto")}
            case _ if word in _NOT_EMULATED:
                raise not_emulated(f'"{word}"')
            case _:
                action = next_word(words, word) if word == "type" else word
                if action not in ("unicast", "blackhole", "unreachable", "prohibit", "nop"):
                    raise wrong(action, "Failed to parse rule type")
                given["action"] = "lookup" if action == "unicast" else action
    return given


def _number(text: str, name: str) -> int:
    number = parse_u32(text)
    if number is None:
        raise wrong(text, f"{name} value is invalid")
    return number
