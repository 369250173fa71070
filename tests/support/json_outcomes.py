"""What a library with orjson's interface reads and writes, in a form that can be compared.

As a program, it applies each pickled function name and argument on its input to the real orjson.
That runs under the peers' Python, so this file imports nothing of Podwire.
"""

from __future__ import annotations

import json
import pickle
import sys
from typing import Any


def read(library: Any, data: bytes) -> str:
    try:
        return ascii(library.loads(data))
    except library.JSONDecodeError:
        return "rejected"


def written(library: Any, value: Any) -> Any:
    try:
        data = library.dumps(value, option=library.OPT_PASSTHROUGH_SUBCLASS)
    except TypeError:
        return "rejected"
    # Small numbers have several notations.
    return ascii(json.loads(data)) if b"e-" in data or b"0.0000" in data else data


def main() -> None:
    import orjson

    functions = {"read": read, "written": written}
    while sys.stdin.buffer.peek(1):
        name, argument = pickle.load(sys.stdin.buffer)
        pickle.dump(functions[name](orjson, argument), sys.stdout.buffer)
        sys.stdout.buffer.flush()


if __name__ == "__main__":
    main()
