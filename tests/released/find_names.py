"""Reads a list of Python names and prints those that are missing or take other arguments.

Runs as a separate process, so that no module has been imported before:
``python find_names.py < interface-1/python-names.txt``.
"""

from __future__ import annotations

import importlib
import inspect
import re
import sys
from typing import Any

_NAME = re.compile(r"([\w.]+)(?:\((.*)\))?")


def problem(module: str, path: str, arguments: str | None) -> str:
    """What is wrong with a name of a module, "" if nothing."""
    try:
        found: Any = importlib.import_module(module)
    except Exception as error:
        return f"cannot be imported: {type(error).__name__}: {error}"
    for part in filter(None, path.split(".")):
        if not hasattr(found, part):
            if isinstance(found, type) and _is_set_by(found, part):
                return ""
            return f"{getattr(found, '__name__', found)} has no {part}"
        found = getattr(found, part)
    # A class method is already bound, so its signature has no ``cls`` to skip.
    has_self = "." in path and not inspect.ismethod(found)
    return "" if arguments is None else _refusal(found, arguments, method=has_self)


def _is_set_by(kind: type, name: str) -> bool:
    """Whether objects of a class have an attribute that the class itself has not."""
    for each in kind.__mro__[:-1]:
        if name in getattr(each, "__annotations__", {}):
            return True
        if re.search(rf"\bself\.{name}\b[^=\n]*=", inspect.getsource(each)):
            return True
    return False


def _refusal(callee: Any, arguments: str, *, method: bool) -> str:
    """Which of the arguments it does not take, "" if it takes them all."""
    parameters = list(inspect.signature(callee).parameters.values())[1 if method else 0 :]
    in_order = [each.name for each in parameters if each.kind is each.POSITIONAL_OR_KEYWORD]
    by_name = {each.name for each in parameters if each.kind is not each.VAR_POSITIONAL}
    any_number = any(each.kind is each.VAR_POSITIONAL for each in parameters)
    place = 0
    for argument in filter(None, arguments.split(", ")):
        if argument == "*":
            if not any_number:
                return "takes no number of arguments"
        elif argument.endswith("="):
            if argument[:-1] not in by_name:
                return f"takes no {argument}"
        elif in_order[place : place + 1] != [argument]:
            return f"argument {place + 1} is not {argument}"
        else:
            place += 1
    return ""


def main() -> None:
    for line in sys.stdin:
        module, _, name = line.strip().partition(" ")
        if module and not module.startswith("#"):
            match = _NAME.fullmatch(name)
            path, arguments = match.groups() if match else ("", None)
            if wrong := problem(module, path, arguments):
                print(f"{line.strip()}: {wrong}")


if __name__ == "__main__":
    main()
