"""Evaluates one jq program with libjq.

libjq cannot be interrupted, and aborts when memory runs out.  So this module also runs as a script
with resource limits, which reads a request and writes the response as JSON.  For a quick start, it
imports nothing of Podwire.
"""

from __future__ import annotations

import contextlib
import importlib
import json
import sys
from typing import Any, Final

MAX_CPU_S: Final = 5
MAX_MEMORY_BYTES: Final = 512 * 1024 * 1024


def evaluate(source: str, variables: list[str], program: str, text: str) -> dict[str, Any]:
    """Return the ``outputs`` of ``program`` for a JSON text, or a compile ``error``.

    ``source`` is the user's part of the program, with these free variables.  It is compiled first,
    so that an error shows only the user's text.
    """
    jq = importlib.import_module("jq")
    try:
        jq.compile(source, args=dict.fromkeys(variables))
        compiled = jq.compile(program)
    except ValueError as error:
        return {"error": str(error)}
    return {"outputs": compiled.input_text(text).all()}


def _main() -> None:
    import resource

    sys.path.append(sys.argv[1])  # the directory of the library
    limits = {
        resource.RLIMIT_CORE: 0,
        resource.RLIMIT_CPU: MAX_CPU_S,
        resource.RLIMIT_AS: MAX_MEMORY_BYTES,
    }
    for kind, limit in limits.items():
        # The limit is already lower, or it is that of memory on macOS.
        with contextlib.suppress(ValueError, OSError):
            resource.setrlimit(kind, (limit, limit))
    try:
        sys.stdout.write(json.dumps(evaluate(*json.load(sys.stdin))))
    except MemoryError:
        sys.stdout.write("null")


if __name__ == "__main__":
    _main()
