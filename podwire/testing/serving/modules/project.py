"""Distinguishes the modules of the user's project from libraries and from the test's files."""

from __future__ import annotations

import functools
import os
import sys
from importlib.machinery import BYTECODE_SUFFIXES, SOURCE_SUFFIXES, ModuleSpec
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.errors import is_users
from podwire.testing.serving.modules.proxy import copy_of_test

if TYPE_CHECKING:
    from collections.abc import Collection

# More files than a large application and its libraries import.
MAX_CACHED_FILES: Final = 20_000
TEST_DIRECTORIES: Final = frozenset({"test", "tests"})
_PYTHON_SUFFIXES: Final = (*SOURCE_SUFFIXES, *BYTECODE_SUFFIXES)
_is_users: Final = functools.lru_cache(maxsize=MAX_CACHED_FILES)(is_users)


def variables_of(module: object) -> dict[str, Any]:
    """Return the variables of an entry of ``sys.modules``, without loading a lazy module."""
    if not issubclass(type(module), ModuleType):
        return {}
    variables: dict[str, Any] = ModuleType.__getattribute__(module, "__dict__")
    return variables


def is_separable(spec: object, named: Collection[str]) -> bool:
    """Return whether each container gets a copy of a module; import strings name ``named``."""
    if not isinstance(spec, ModuleSpec):
        return False
    package = spec.name.partition(".")[0]
    if package in ("podwire", "__main__") or package in sys.stdlib_module_names:
        return False
    is_named = any(each.partition(".")[0] == package for each in named)
    if spec.origin is None:
        return spec.submodule_search_locations is not None and (is_named or _is_in_project(spec))
    if not spec.origin.endswith(_PYTHON_SUFFIXES):
        return False  # an extension module may not support a second initialization
    if not (is_named or _is_users(spec.origin)):
        return False
    return spec.name in named or not _is_test_module(spec.origin)


def _is_in_project(namespace_package: ModuleSpec) -> bool:
    try:
        directories = list(namespace_package.submodule_search_locations or ())
    except KeyError, AttributeError:  # its parent has been removed from ``sys.modules``
        return False
    return any(_is_users(f"{each}/") for each in directories)


def applications_modules() -> dict[str, dict[str, Any]]:
    """Return the variables of the test's copies of the project's modules, except for tests."""
    found: dict[str, dict[str, Any]] = {}
    for name, module in sys.modules.copy().items():
        variables = variables_of(copy_of_test(module))
        file = variables.get("__file__")
        if isinstance(file, str) and _is_users(file) and not _belongs_to_tests(name, file):
            found[name] = variables
    return found


def libraries_modules() -> list[dict[str, Any]]:
    """Return the variables of the installed and the built-in modules."""
    namespaces = [variables_of(each) for each in sys.modules.copy().values()]
    return [each for each in namespaces if not _is_users(str(each.get("__file__") or "<none>"))]


@functools.lru_cache(maxsize=MAX_CACHED_FILES)
def _belongs_to_tests(name: str, file: str) -> bool:
    """Return whether a module is a test, the script that runs it, or a helper of tests."""
    if name in ("__main__", "__mp_main__") or _is_test_module(file):
        return True
    directories = Path(os.path.relpath(file)).parent.parts
    return not TEST_DIRECTORIES.isdisjoint((*name.split("."), *directories))


def _is_test_module(file: str) -> bool:
    stem = os.path.basename(file).partition(".")[0]
    return stem in ("conftest", "tests") or stem.startswith("test_") or stem.endswith("_test")
