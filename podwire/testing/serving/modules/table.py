"""Imports and keeps one container's copies of the project's modules, or those of the test."""

from __future__ import annotations

import contextlib
import importlib
import importlib.util
import sys
import threading
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.imports import PRIVATE_MARK
from podwire.testing.serving.modules.project import variables_of
from podwire.testing.serving.modules.proxy import ModuleProxy, unwrapped

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Sequence
    from importlib.machinery import ModuleSpec
    from types import ModuleType

# How long a thread waits for another one's import.  They may be waiting for each other, so it then
# continues with the incomplete module, as Python does in a circular import.
IMPORT_WAIT_S: Final = 60.0


class ModuleTable:
    """What ``sys.modules`` would hold of the project in a separate process."""

    def __init__(
        self, find: Callable[[str, Sequence[str] | None], ModuleSpec | None], *, is_private: bool
    ) -> None:
        self.modules: dict[str, Any] = {}
        self._find = find
        self._is_private = is_private
        # For each module whose import has begun and has not succeeded.
        self._locks: dict[str, threading.RLock] = {}

    def load(self, name: str, spec: ModuleSpec | None = None) -> Any:
        """Return a module, after importing it if necessary; Python may have found its spec."""
        if name in self.modules and name not in self._locks:
            return self.modules[name]
        parent = name.rpartition(".")[0]
        is_missing = name not in self.modules
        path = importlib.import_module(parent).__path__ if parent and is_missing else None
        with self._importing(name):
            if name not in self.modules:
                if (spec := spec or self._find(name, path)) is None:
                    raise ModuleNotFoundError(f"No module named {name!r}", name=name)
                self._execute(spec)
        return self.modules[name]

    def values(self) -> list[object]:
        """Return what the variables of the modules refer to."""
        namespaces = [variables_of(each).copy() for each in list(self.modules.values())]
        return [
            value
            for namespace in namespaces
            for name, value in namespace.items()
            if not name.startswith("__")
        ]

    @contextlib.contextmanager
    def _importing(self, name: str) -> Generator[None]:
        lock = self._locks.setdefault(name, threading.RLock())
        is_acquired = lock.acquire(timeout=IMPORT_WAIT_S)
        is_first = name not in self.modules
        try:
            yield
            if is_first:
                self._locks.pop(name, None)
        finally:
            if is_acquired:
                lock.release()

    def _execute(self, spec: ModuleSpec) -> None:
        module = importlib.util.module_from_spec(spec)
        name, variables = spec.name, vars(module)
        if self._is_private:
            variables[PRIVATE_MARK] = True
        # These include a module that another thread is about to turn into a proxy.
        shared = {} if spec.submodule_search_locations is None else _shared_submodules(name)
        variables.update(shared)
        proxy = sys.modules.get(name)
        self.modules[name] = module
        try:
            if spec.loader is not None:
                spec.loader.exec_module(module)
        except BaseException:
            del self.modules[name]
            raise
        # A module may put another object in its place.
        if proxy is not None and (substitute := sys.modules.get(name, proxy)) is not proxy:
            self.modules[name], sys.modules[name] = unwrapped(substitute), proxy
        # Its functions keep their modules even if other code calls them, as ``logging`` may.
        for variable, value in variables.copy().items():
            if type(value) is ModuleProxy and variable not in shared:
                variables[variable] = unwrapped(value)
        parent, _, child = name.rpartition(".")
        if parent in self.modules:
            setattr(self.modules[parent], child, self.modules[name])


def _shared_submodules(package: str) -> dict[str, ModuleType]:
    """Return those that Python will not bind to a new copy, such as extension modules."""
    prefix = f"{package}."
    return {
        name.removeprefix(prefix): module
        for name, module in sys.modules.copy().items()
        if name.startswith(prefix)
        and "." not in name.removeprefix(prefix)
        and type(module) is not ModuleProxy
    }
