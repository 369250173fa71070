"""The entry of ``sys.modules`` for a module of which the test and each container have a copy."""

from __future__ import annotations

import sys
from dataclasses import dataclass
from types import ModuleType
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.instance import CURRENT

if TYPE_CHECKING:
    from collections.abc import Collection

    from podwire.testing.instances.imports import Modules

# Python reads one of these whenever an import finds a module, or its parent, in ``sys.modules``.
# It gives no other sign of such an import.
_READ_BY_IMPORTS: Final = ("__spec__", "__path__")
_TARGET: Final = "__podwire_target__"


def callers_table(of_test: Modules) -> Modules:
    """Return the modules of the calling container, or the test's if it has none."""
    instance = CURRENT.get()
    return of_test if instance is None or instance.modules is None else instance.modules


@dataclass
class Target:
    """The module for which a proxy stands."""

    name: str
    of_test: Modules
    # The variables that its first import has defined.
    names: Collection[str] = ()


class ModuleProxy(ModuleType):
    """Forwards each access to the caller's copy of a module, which an import creates.

    If two threads begin the first import of a module concurrently, Python returns the proxy to the
    second one without reading it.  That caller's copy is created when it uses the module.
    """

    def __getattribute__(self, attribute: str) -> Any:
        target = _target_of(self)
        is_use = attribute in target.names and not attribute.startswith("__")
        is_loaded = target.name in callers_table(target.of_test).modules
        if not (is_loaded or is_use or attribute in _READ_BY_IMPORTS):
            # Code that searches all of ``sys.modules`` must not import anything.
            return ModuleType.__getattribute__(self, attribute)
        module = _load(self)
        submodule = sys.modules.get(f"{target.name}.{attribute}")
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


def turn_into_proxy(empty: ModuleType, target: Target) -> ModuleType:
    """Convert a module that has not run, and which other threads may already have; return it."""
    variables = vars(empty)
    variables[_TARGET] = target
    empty.__class__ = ModuleProxy
    for name in variables.keys() - {"__name__", _TARGET}:
        del variables[name]
    return empty


def unwrapped(value: object) -> object:
    """Return the caller's copy of a module in place of its proxy, and any other value as it is."""
    if type(value) is not ModuleProxy:
        return value
    target = _target_of(value)
    return callers_table(target.of_test).modules.get(target.name, value)


def copy_of_test(module: object) -> object:
    """Return what an entry of ``sys.modules`` is for the test; None if only pods have it."""
    if type(module) is not ModuleProxy:
        return module
    target = _target_of(module)
    return target.of_test.modules.get(target.name)


def _target_of(proxy: ModuleProxy) -> Target:
    target: Target = ModuleType.__getattribute__(proxy, _TARGET)
    return target


def _load(proxy: ModuleProxy) -> object:
    target = _target_of(proxy)
    try:
        return callers_table(target.of_test).load(target.name)
    except AttributeError as error:  # Python would take it for a missing attribute of the proxy
        text = f"the import of {target.name!r} failed: {error}"
        raise ImportError(text, name=target.name) from error
