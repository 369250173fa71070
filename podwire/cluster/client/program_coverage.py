"""Lets coverage.py in a program that replaces an image write its data to the host.

That data usually lies in the working directory, whose changes end with the container.  So the
program gets the directory under a second path, which stays the host's.
"""

from __future__ import annotations

import base64
import json
import os
import sys
from typing import Final

DIRECTORY: Final = "/.podwire-coverage"
DATA_FILE: Final = "COVERAGE_FILE"
# With ``patch = subprocess``, this has the whole configuration, which DATA_FILE does not override.
_CONFIGURATION: Final = "COVERAGE_PROCESS_CONFIG"


def current_data_file() -> str:
    """Return the data file of the coverage.py that measures this process, or ""."""
    measuring = getattr(sys.modules.get("coverage"), "Coverage", None)
    current = None if measuring is None else measuring.current()
    return "" if current is None else os.path.abspath(current.get_option("run:data_file"))


def redirect_coverage(env: dict[str, str]) -> list[tuple[str, str, bool, str]]:
    """Change a program's variables, and return the fields of the ``Mount`` that they need."""
    settings = json.loads(base64.b64decode(env[_CONFIGURATION])) if _CONFIGURATION in env else {}
    if not (data_file := settings.get("data_file") or env.get(DATA_FILE)):
        return []
    directory, name = os.path.split(os.path.abspath(data_file))
    os.makedirs(directory, exist_ok=True)
    env[DATA_FILE] = f"{DIRECTORY}/{name}"
    if settings:
        text = json.dumps(settings | {"data_file": env[DATA_FILE]})
        env[_CONFIGURATION] = base64.b64encode(text.encode()).decode()
    return [(DIRECTORY, directory, False, "")]
