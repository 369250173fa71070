"""Finds the test files that belong to source files."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

# The package, and the directories that are imported as its subpackages.
SOURCE: Final = ("podwire", "emulator", "agents", "etcd")
# Their subdirectories are unrelated packages.
GROUPS: Final = ("agents", "apps", "emulator")
SUITE: Final = ("tests", "examples")

_FROM_IMPORT: Final = re.compile(r"^from (\S+) import (\([^)]*|.*)", re.MULTILINE)


class ScopeError(Exception):
    """The arguments name no source code or no commit."""


def tests_of_packages(paths: Iterable[Path], files: Iterable[Path]) -> list[Path]:
    """Return those test ``files`` that belong to the packages of some source files.

    A test file belongs to a package if it is in the package's directory in ``tests/unit``, or
    imports the package, itself or through another module of the tests.
    """
    packages = {package_of(path) for path in paths}
    modules = {dotted("podwire" / below_podwire(package)) for package in packages}
    for helper in Path("tests").rglob("*.py"):
        if not helper.name.startswith("test_") and imports(helper, modules, "podwire."):
            modules.add(dotted(helper.with_suffix("")))
    mirrors = list(map(_unit_directory, packages))
    return [
        file
        for file in files
        if any(map(file.is_relative_to, mirrors)) or imports(file, modules, "")
    ]


def package_of(file: Path) -> Path:
    """Return the directory above a file's ``core``, or else the file's own directory."""
    for directory in file.parents:
        if directory.name == "core":
            return directory.parent
    return file.parent


def _unit_directory(package: Path) -> Path:
    """Return a package's directory in ``tests/unit``, or else that of the package around it."""
    directory = Path("tests/unit", below_podwire(package))
    while not directory.is_dir() and directory.parent.name not in ("unit", *GROUPS):
        directory = directory.parent
    return directory


def below_podwire(path: Path) -> Path:
    """Return the path that a source file or directory has in the installed package."""
    return path.relative_to("podwire") if path.is_relative_to("podwire") else path


def dotted(path: Path) -> str:
    return ".".join(path.parts)


def imports(file: Path, modules: Collection[str], prefix: str) -> bool:
    """Return whether a file imports from one of those ``modules`` that start with ``prefix``."""
    wanted = tuple(f"{module}." for module in modules if module.startswith(prefix))
    for module, names in _FROM_IMPORT.findall(file.read_text()):
        if any(f"{module}.{name}.".startswith(wanted) for name in re.findall(r"\w+", names)):
            return True
    return False


def git(*arguments: str) -> str:
    command = ["git", *arguments]
    result = subprocess.run(command, capture_output=True, errors="replace", check=False)
    if result.returncode:
        raise ScopeError(result.stderr.strip())
    return result.stdout
