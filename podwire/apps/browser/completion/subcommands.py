"""Candidates for the arguments of ``podwire``, from its subcommands' parsers."""

from __future__ import annotations

import argparse
import importlib
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.apps.browser.completion import lookups
from podwire.cli import main
from podwire.cli.virtual_shell.commands import AVAILABLE, UNAVAILABLE_OPTIONS
from podwire.emulator.net.faults import INCIDENTS

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.apps.browser.completion.lookups import Sources

# These subcommands accept pods wherever they accept machines.
_WITH_PODS: Final = ("exec", "shell")


def candidates(words: list[str], word: str, sources: Sources) -> Iterable[str]:
    """Return whole words that may follow ``podwire`` and ``words``."""
    if words in ([], ["help"]):
        return AVAILABLE if words else (*AVAILABLE, "help")
    name = words[0]
    if name not in AVAILABLE or name in networks.VERBS:
        return ()
    actions = _actions(name)
    options = {text: action for action in actions for text in action.option_strings}
    if word.startswith("-"):
        hidden = ("name", *UNAVAILABLE_OPTIONS)
        return [
            text
            for text, action in options.items()
            if text.startswith("--") and text[2:] not in hidden and action.help != argparse.SUPPRESS
        ]
    positionals = [action for action in actions if not action.option_strings]
    pending, namespace = None, ""
    for each in words[1:]:
        if pending is not None:
            namespace, pending = each if pending.dest == "namespace" else namespace, None
        elif each.startswith("-"):
            pending = options[each] if each in options and options[each].nargs is None else None
        elif positionals and positionals[0].nargs in (None, "?"):
            del positionals[0]
    action = pending or next(iter(positionals), None)
    return () if action is None else _values(name, action, word, namespace, sources)


def _actions(name: str) -> list[argparse.Action]:
    parser = argparse.ArgumentParser(prog=f"podwire {name}")
    importlib.import_module(main.module_of(name)).add_arguments(parser)
    return parser._actions


def _values(
    name: str, action: argparse.Action, word: str, namespace: str, sources: Sources
) -> Iterable[str]:
    if action.choices is not None:
        return map(str, action.choices)
    if action.dest == "namespace":
        return lookups.namespaces(sources)
    in_namespace = namespace or "default"
    match action.metavar:
        case "INCIDENT":
            return INCIDENTS
        case "CMD":
            return sources.commands(word)
        case "NAME[,NAME…]":
            return [lookups.head_of(word, ",") + machine for machine in sources.machines()]
        case "NODE" if name not in _WITH_PODS:
            return sources.machines()
        case "NODE" | "COMPONENT" | "FROM" | "TO[:PORT]" | "[KIND/]NAME" if "/" in word:
            return lookups.references(word, in_namespace, sources)
        case "NODE" | "COMPONENT" if namespace:
            return lookups.object_names("pods", namespace, sources)
        case "NODE":
            return (*sources.machines(), "pod/")
        case "COMPONENT":
            return ("pod/",)
        case "FROM":
            return (*sources.machines(), *lookups.object_names("pods", in_namespace, sources))
        case "TO[:PORT]" | "[KIND/]NAME":
            pods = lookups.object_names("pods", in_namespace, sources)
            services = lookups.object_names("services", in_namespace, sources)
            return (*sources.machines(), *pods, *services)
    return ()
