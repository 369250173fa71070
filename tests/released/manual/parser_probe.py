"""Describes the parser of the Podwire on ``PYTHONPATH``, and tries command lines with it.

Usage: ``python parser_probe.py MODULE < LINES``, where MODULE has ``complete_parser`` and
``parse``, and LINES is a JSON list of lists of words.
"""

from __future__ import annotations

import argparse
import contextlib
import importlib
import io
import json
import sys
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator


def commands(parser: argparse.ArgumentParser, name: str) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield a command and all its subcommands, each with the options that its help shows."""
    options = {}
    inner: dict[str, argparse.ArgumentParser] = {}
    position = 0
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            inner = action.choices
        elif action.help != argparse.SUPPRESS and action.dest != "help":
            position += not action.option_strings
            for option in action.option_strings or [f"argument {position}"]:
                options[option] = describe(action)
    yield name, options
    for word, each in inner.items():
        yield from commands(each, f"{name} {word}")


def describe(action: argparse.Action) -> dict[str, Any]:
    found: dict[str, Any] = {"values": "1" if action.nargs is None else str(action.nargs)}
    # A "*" counts as required in some versions of Python.
    if action.required and action.nargs not in ("*", "?", "..."):
        found["required"] = True
    if action.choices is not None:
        found["choices"] = [str(each) for each in action.choices]
    return found


def error_of(parse: Callable[[list[str]], object], words: list[str]) -> str:
    """Return why the parser rejects a command line, or "" if it does not."""
    with (
        contextlib.redirect_stdout(io.StringIO()),
        contextlib.redirect_stderr(io.StringIO()) as err,
    ):
        try:
            parse(words)
        except SystemExit as exit_:
            if exit_.code:
                return err.getvalue().strip() or f"exit code {exit_.code}"
    return ""


if __name__ == "__main__":
    cli = importlib.import_module(sys.argv[1])
    errors = [error_of(cli.parse, words) for words in json.load(sys.stdin)]
    described = dict(commands(cli.complete_parser(), "podwire"))
    print(json.dumps({"commands": described, "errors": errors}))
