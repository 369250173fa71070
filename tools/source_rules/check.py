"""Applies all rules to all source files: ``python -m tools.source_rules.check``."""

from __future__ import annotations

import ast
import gc
import sys
from typing import TYPE_CHECKING, Final

from tests.support.paths import ROOT
from tools.source_rules import (
    host_numbers,
    interpreters,
    names,
    patches,
    suggestions,
)
from tools.source_rules.source_file import SourceFile

if TYPE_CHECKING:
    from pathlib import Path

LAYERS: Final = ("apps", "cli", "cluster", "diagnosis", "map", "testing")
SOURCE: Final = ("emulator", "agents", "etcd", *(f"podwire/{layer}" for layer in LAYERS))
RULES: Final = (
    host_numbers.numbers_of_the_host,
    interpreters.commands_of_interpreters,
    names.era_names,
    names.identified_eras,
    names.network_names,
    patches.patches_of_imports,
    patches.private_imports_of_libraries,
    patches.private_parts_of_aiohttp,
    suggestions.formatted_commands,
    suggestions.subcommands_that_the_page_lacks,
)


def violations(file: SourceFile) -> list[str]:
    """Return a message for each violation in one file."""
    return [
        f"{file.path}:{node.lineno}: {ast.unparse(node)}: {rule.__doc__.splitlines()[0]}"
        for rule in RULES
        for node in rule(file)
    ]


def main(root: Path) -> int:
    """Print the violations; return the exit code."""
    messages = []
    for directory in SOURCE:
        for path in sorted((root / directory).rglob("*.py")):
            name = path.relative_to(root).as_posix()
            messages += violations(SourceFile(name, path.read_text(encoding="utf-8")))
    for message in messages:
        print(message)
    return 1 if messages else 0


if __name__ == "__main__":
    # Syntax trees have no cycles, and looking for them would take much of the time.
    gc.disable()
    sys.exit(main(ROOT))
