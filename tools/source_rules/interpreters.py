"""The rule that one function builds the commands of child interpreters."""

from __future__ import annotations

import ast
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tools.source_rules.source_file import SourceFile

ALLOWED: Final = (
    "emulator/base/installation.py",
    # These print commands for the user.
    "podwire/cli/components/launch.py",
    "podwire/cluster/client/packet_path.py",
    # This copies the interpreter's file.
    "emulator/host/linux/runner_client.py",
)
# These calls find the programs that are installed next to the interpreter.
PATH_FUNCTIONS: Final = ("Path", "os.path.dirname")


def commands_of_interpreters(file: SourceFile) -> Iterator[ast.AST]:
    """Start Python with python_command of emulator/base/installation.py."""
    if file.path in ALLOWED or "sys.executable" not in file.text:
        return
    calls = (call for call in file.nodes(ast.Call) if ast.unparse(call.func) in PATH_FUNCTIONS)
    paths = [argument for call in calls for argument in call.args]
    for node in file.nodes(ast.Attribute):
        if ast.unparse(node) == "sys.executable" and node not in paths:
            yield node
