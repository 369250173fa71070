"""Where Podwire is installed, and the commands of the interpreters that it starts."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Final

from podwire.emulator.base.user_code import OPTION
from podwire.emulator.base.warning_filters import child_filter_options

# The entry of ``sys.path`` that contains the package.  An import of ``podwire`` would make this
# layer depend on the whole public API.
IMPORT_ROOT: Final = str(Path(str(sys.modules["podwire"].__file__)).parent.parent)
# The directory of ``podwire.emulator``: inside the package or, in a source archive, beside it.
EMULATOR: Final = Path(__file__).parents[1]


def python_command(*arguments: str, runs_user_code: bool = False) -> list[str]:
    """Return a command of this interpreter that does not import from the working directory.

    With ``-m`` and ``-c``, a project's ``secrets.py`` would replace Python's.  A process that
    ``runs_user_code`` still finds networks and images there: see ``user_code.py``.
    """
    command = [sys.executable, *child_filter_options(os.environ.get("PYTHONWARNINGS", ""))]
    if not _runs_in_own_source():
        command.append("-P")
    if runs_user_code:
        command += ("-X", OPTION)
    return [*command, *arguments]


def podwire_command(*arguments: str) -> list[str]:
    """Return the command that runs ``podwire`` with these arguments in a child process."""
    return python_command("-m", "podwire", *arguments, runs_user_code=True)


def _runs_in_own_source() -> bool:
    """Report whether Podwire was found in the working directory, and so may not be installed."""
    try:
        return os.path.abspath(sys.path[0]) == os.getcwd() == IMPORT_ROOT
    except OSError:  # the directory was removed
        return False
