"""``jq``, on the WebAssembly build of the same version of jq."""

from __future__ import annotations

import importlib
import json
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping

# The loader registers this module.
_engine: Final[Any] = importlib.import_module("jq_wasm")


def _run(text: str, program: str, flags: list[str]) -> list[Any]:
    """Return the outputs; raises ValueError for an error, and MemoryError at any limit."""
    done = _engine.run(text, program, ["-c", *flags, "--"])
    if done is None:
        raise MemoryError
    if done.exitCode:
        raise ValueError(done.stderr)
    return [json.loads(line) for line in done.stdout.split("\n") if line]


class _Program(NamedTuple):
    program: str
    flags: list[str]
    text: str = ""

    def input_text(self, text: str) -> _Program:
        return self._replace(text=text)

    def all(self) -> list[Any]:
        return _run(self.text, self.program, self.flags)


def compile(program: str, args: Mapping[str, object] | None = None) -> _Program:
    """Check a program, by running it without input."""
    variables = (args or {}).items()
    flags = [word for name, value in variables for word in ("--argjson", name, json.dumps(value))]
    _run("", program, flags)
    return _Program(program, flags)
