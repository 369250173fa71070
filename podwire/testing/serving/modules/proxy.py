"""The entry of ``sys.modules`` for a module of which the test and each container have a copy."""

from __future__ import annotations

import sys
import weakref
from types import ModuleType
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.instance import CURRENT

if TYPE_CHECKING:
    from podwire.testing.serving.modules.table import ModuleTable

# Python reads one of these whenever an import finds a module, or its parent, in ``sys.modules``.
# It gives no other sign of such an import.
_READ_BY_IMPORTS: Final = ("__spec__", "__path__")


def callers_table(of_test: ModuleTable) -> ModuleTable:
    """Return the modules of the calling container, or the test's if it has none."""
    instance = CURRENT.get()
    return of_test if instance is None or instance.modules is None else instance.modules


class ModuleProxy(ModuleType):
    """Forwards each access to the caller's copy of a module, which an import creates.

    If two threads begin the first import of a module concurrently, Python returns the proxy to the
    second one without reading it.  That caller's copy is created when it uses the module.
    """

    __slots__ = ("_first", "_place")

    def __init__(self, name: str, of_test: ModuleTable, first: ModuleType) -> None:
        super().__init__(name)
        ModuleType.__setattr__(self, "_place", (name, of_test))
        ModuleType.__setattr__(self, "_first", weakref.ref(first))

    def __getattribute__(self, attribute: str) -> Any:
        name, table = _locate(self)
        if attribute in _READ_BY_IMPORTS:
            return getattr(_load(self), attribute)
        if name not in table.modules and not _is_defined(self, attribute):
            # Code that searches all of ``sys.modules`` must not import anything.
            return ModuleType.__getattribute__(self, attribute)
        module = table.modules[name] if name in table.modules else _load(self)
        submodule = sys.modules.get(f"{name}.{attribute}")
        if type(submodule) is not ModuleProxy:
            return getattr(module, attribute)
        value = getattr(module, attribute) if hasattr(module, attribute) else _load(submodule)
        # The proxy of a subpackage does the same for the next part of a dotted name.
        is_package = value is unwrapped(submodule) and hasattr(value, "__path__")
        return submodule if is_package else value

    def __setattr__(self, attribute: str, value: object) -> None:
        setattr(_load(self), attribute, unwrapped(value))

    def __delattr__(self, attribute: str) -> None:
        delattr(_load(self), attribute)

    def __dir__(self) -> list[str]:
        module = unwrapped(self)
        return [] if module is self else dir(module)


def unwrapped(value: object) -> object:
    """Return the caller's copy of a module in place of its proxy, and any other value as it is."""
    if type(value) is not ModuleProxy:
        return value
    name, table = _locate(value)
    return table.modules.get(name, value)


def copy_of_test(module: object) -> object:
    """Return what an entry of ``sys.modules`` is for the test; None if only pods have it."""
    if type(module) is not ModuleProxy:
        return module
    name, of_test = ModuleType.__getattribute__(module, "_place")
    return of_test.modules.get(name)


def _locate(proxy: ModuleProxy) -> tuple[str, ModuleTable]:
    name, of_test = ModuleType.__getattribute__(proxy, "_place")
    return name, callers_table(of_test)


def _is_defined(proxy: ModuleProxy, attribute: str) -> bool:
    """Return whether the source of the module defines a name, judging by its first copy."""
    first = ModuleType.__getattribute__(proxy, "_first")()
    if first is None or attribute.startswith("__"):
        return False
    return attribute in ModuleType.__getattribute__(first, "__dict__")


def _load(proxy: ModuleProxy) -> object:
    name, table = _locate(proxy)
    try:
        return table.load(name)
    except AttributeError as error:  # Python would take it for a missing attribute of the proxy
        raise ImportError(f"the import of {name!r} failed: {error}", name=name) from error
