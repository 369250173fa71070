"""Keeps proxies of the project's modules in ``sys.modules`` while import strings are served."""

from __future__ import annotations

import contextlib
import sys
import threading
from types import ModuleType
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.serving.modules.project import is_separable, variables_of
from podwire.testing.serving.modules.proxy import (
    ModuleProxy,
    Target,
    callers_table,
    turn_into_proxy,
)
from podwire.testing.serving.modules.table import ModuleTable

if TYPE_CHECKING:
    from collections.abc import Generator, Sequence
    from importlib.machinery import ModuleSpec


class _Finder:
    """Sends the first import of each of the project's modules to the caller's table."""

    def __init__(self) -> None:
        self.of_test = ModuleTable(self.find_original, is_private=False)
        self._named: set[str] = set()

    def add(self, named: Sequence[str]) -> None:
        """Replace the modules that the test has imported, including those of further packages."""
        self._named.update(named)
        # Finding the directories of a namespace package reads its parent, so that comes later.
        for name, module in sorted(sys.modules.copy().items(), reverse=True):
            spec = variables_of(module).get("__spec__")
            if spec is not None and is_separable(spec, self._named) and spec.name == name:
                self.of_test.modules[name] = module
                sys.modules[name] = turn_into_proxy(ModuleType(name), Target(name, self.of_test))

    def restore(self) -> None:
        """Leave only the test's modules in ``sys.modules``."""
        for name, module in sys.modules.copy().items():
            if type(module) is not ModuleProxy:
                continue
            if name in self.of_test.modules:
                sys.modules[name] = self.of_test.modules[name]
            else:
                del sys.modules[name]

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Let the other finders locate a module, and wrap its loader if it is the project's."""
        spec = self.find_original(name, path, target)
        if spec is not None and target is None and is_separable(spec, self._named):
            loader: Any = _Loader(spec, self.of_test)
            spec.loader = loader
        return spec

    def find_original(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Locate a module with the finders that follow this one."""
        finders: list[Any] = list(sys.meta_path)
        for finder in finders[finders.index(self) + 1 :] if self in finders else finders:
            if hasattr(finder, "find_spec") and (spec := finder.find_spec(name, path, target)):
                return spec  # type: ignore[no-any-return]
        return None


class _Loader:
    """Stands in for a module's loader, which a namespace package lacks, until the module runs."""

    def __init__(self, spec: ModuleSpec, of_test: ModuleTable) -> None:
        self._spec, self._loader, self._of_test = spec, spec.loader, of_test

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def create_module(self, _: ModuleSpec) -> None:
        """Let Python create an empty module."""

    def exec_module(self, module: ModuleType) -> None:
        """Run a copy for the caller, and make Python's module the proxy."""
        spec = self._spec
        spec.loader = self._loader
        if sys.modules.get(spec.name) is module:
            turn_into_proxy(module, target := Target(spec.name, self._of_test))
            target.names = set(variables_of(callers_table(self._of_test).load(spec.name, spec)))
        elif spec.loader is not None:  # the caller imports by hand
            spec.loader.exec_module(module)


# The same object once for each open block.
_FINDERS: Final[list[_Finder]] = []
_LOCK: Final = threading.Lock()


@contextlib.contextmanager
def separating(*named: str) -> Generator[None]:
    """Let containers have copies of the project and of these modules; blocks may overlap."""
    with _LOCK:
        finder = _FINDERS[0] if _FINDERS else _Finder()
        if not _FINDERS:
            sys.meta_path.insert(0, finder)
        _FINDERS.append(finder)
    try:
        finder.add(named)
        yield
    finally:
        with _LOCK:
            _FINDERS.pop()
            if not _FINDERS:
                with contextlib.suppress(ValueError):  # the test may have restored the list
                    sys.meta_path.remove(finder)
                finder.restore()


def new_table() -> ModuleTable:
    """Return an empty table for a container; a ``separating`` block must be open."""
    return ModuleTable(_FINDERS[0].find_original, is_private=True)
