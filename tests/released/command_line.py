"""The command line of a checkout, read from its argparse parsers."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from podwire.cli.abbreviations import released_option

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from tests.released.checkout import Checkout

# Runs the program until it parses, and describes the parser it has built.
_PROGRAM = """
import argparse, json, sys

class Made(Exception):
    pass

def made(parser, *args, **kwargs):
    raise Made(parser)

argparse.ArgumentParser.parse_known_args = made  # parse_args calls it too

def parser(*words):
    sys.argv = ["podwire", *words]
    try:
        main()
    except Made as found:
        return found.args[0]

def verbs(parser):
    found = (each for each in parser._actions if isinstance(each, argparse._SubParsersAction))
    return {name: inner for each in found for name, inner in each.choices.items()}

def describe(action):
    told = {"takes": "nothing" if action.nargs == 0 else action.nargs or "one"}
    # A "*" counts as required in some versions of Python.
    told["required"] = action.required and action.nargs not in ("*", "?", "...")
    if action.choices is not None:
        told["choices"] = {str(each): True for each in action.choices}
    return told

def add(verb, parser):
    found[verb] = {}
    place = 0
    for action in parser._actions:
        place += not action.option_strings
        for name in action.option_strings or [f"argument {place}"]:
            found[verb][name] = describe(action)
    for name, inner in verbs(parser).items():
        add(f"{verb} {name}", inner)

found = {}
for verb in verbs(parser("--help")):
    add(verb, verbs(parser(verb))[verb])
print(json.dumps(found))
"""


def command_line(checkout: Checkout) -> dict[str, dict[str, Any]]:
    """Return each subcommand's options and arguments: value count, choices, and if required."""
    found: dict[str, dict[str, Any]] = json.loads(checkout.python(_PROGRAM))
    return found


def no_longer_works(now: dict[str, Any], before: dict[str, Any]) -> Iterator[str]:
    """Yield what breaks older command lines: removals, and new required options."""
    for verb, options in before.items():
        if verb not in now:
            yield f"podwire {verb}"
            continue
        for name, old in options.items():
            new = now[verb].get(name) or now[verb].get(released_option(verb, name))
            if new is None:
                yield f"podwire {verb} {name}"
            elif not _takes_all(new["takes"], old["takes"]):
                yield f"podwire {verb} {name}: takes {new['takes']}, took {old['takes']}"
            elif "choices" in new:
                for choice in old.get("choices", {"anything": True}):
                    if choice not in new["choices"]:
                        yield f"podwire {verb} {name}: {choice} is refused"
        for name, new in now[verb].items():
            if new["required"] and not options.get(name, {}).get("required"):
                yield f"podwire {verb}: {name} must be given"


def lost_abbreviations(now: dict[str, Any], before: dict[str, Any]) -> Iterator[str]:
    """Yield the abbreviations that a new option has made ambiguous."""
    for verb, options in before.items():
        for name in options:
            for word in (name[:length] for length in range(len("--x"), len(name))):
                was_unique = name.startswith("--") and _matches(word, options) == [name]
                is_ambiguous = len(_matches(word, now[verb])) > 1
                if was_unique and is_ambiguous and released_option(verb, word) != name:
                    yield f"podwire {verb} {word} was {name}"


def _matches(word: str, options: Collection[str]) -> list[str]:
    return [word] if word in options else [name for name in options if name.startswith(word)]


def _takes_all(new: str, old: str) -> bool:
    """Whether every number of values that was allowed still is."""
    return new == old or (old, new) in {("one", "?"), ("nothing", "?"), ("?", "*"), ("one", "*")}
