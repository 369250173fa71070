"""The libraries without a replacement: they can be imported, but every call raises an error."""

from __future__ import annotations

import importlib.abc
from importlib.machinery import ModuleSpec
from typing import TYPE_CHECKING, Final, NoReturn

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from types import ModuleType

# What each library is needed for.
PURPOSES: Final = {
    "bcrypt": "password hashing",
    "cryptography": "cryptography",
    "jwt": "signing with keys",
    "nacl": "encryption",
}


class _Unavailable(type):
    """The type of every name in such a library, and of that name's attributes."""

    def __getattr__(cls, name: str) -> _Unavailable:
        if name.startswith("__"):
            raise AttributeError(name)
        return cls

    def __call__(cls, *_: object, **__: object) -> NoReturn:
        raise UsageError(f"{PURPOSES[cls.__name__]} is not available in the browser")


class UnavailableLibraries(importlib.abc.MetaPathFinder, importlib.abc.Loader):
    """Imports the libraries in ``PURPOSES`` and their submodules."""

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        """See ``MetaPathFinder``."""
        is_ours = name.partition(".")[0] in PURPOSES
        return ModuleSpec(name, self, is_package=True) if is_ours else None

    def exec_module(self, module: ModuleType) -> None:
        """See ``Loader``."""
        # An exception class, because some of the names are used in ``except``.
        anything = _Unavailable(module.__name__.partition(".")[0], (Exception,), {})
        vars(module)["__getattr__"] = lambda name: _Unavailable.__getattr__(anything, name)
