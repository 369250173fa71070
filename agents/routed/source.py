"""Executes the Python file of a pod network, and finds its class."""

from __future__ import annotations

import inspect
import sys
from importlib.machinery import ModuleSpec, SourceFileLoader
from types import ModuleType
from typing import Any, Final

from podwire.agents.pod_network import Network
from podwire.agents.routed.protocol import RoutingProtocol
from podwire.agents.routed.real_daemon import RoutingDaemon
from podwire.agents.routed.user_calls import call_user_code
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.user_code import allow_project_imports

# Under its own name, a file such as random.py would replace another module.
MODULE_NAME: Final = "podwire_network_file"


class Source:
    """The code of a file as it was read; later edits do not change it."""

    def __init__(self, path: str, content: bytes) -> None:
        """Raise SyntaxError."""
        self.path = path
        self.content = content
        self._code = compile(content, path, "exec", dont_inherit=True)

    def execute(self) -> type[Any]:
        """Run the code as a new module, and return its network's class; this can raise anything."""
        module = ModuleType(MODULE_NAME)
        module.__file__ = self.path
        # Without a loader, Python warns when it formats a traceback.
        loader = vars(module)["__loader__"] = SourceFileLoader(MODULE_NAME, self.path)
        module.__spec__ = ModuleSpec(MODULE_NAME, loader, origin=self.path)
        # dataclasses and enum look for the module of a class there.
        sys.modules[MODULE_NAME] = module
        allow_project_imports()
        call_user_code(lambda: exec(self._code, vars(module)))
        defined = dict.fromkeys(
            each
            for each in vars(module).values()
            if isinstance(each, type)
            and issubclass(each, RoutingProtocol | RoutingDaemon | Network)
            and each.__module__ == MODULE_NAME
        )
        bases = {base for each in defined for base in each.__mro__[1:]}
        found = [each for each in defined if each not in bases]
        if len(found) != 1:
            names = ", ".join(each.__name__ for each in found) or "none"
            raise UsageError(
                f"{self.path} must define one subclass of podwire.networks.RoutingProtocol, "
                f"RoutingDaemon or Network; found {names}"
            )
        return found[0]


def check_arguments(function: object, *names: str) -> None:
    """Raise UsageError with a function's line if it cannot be called with these arguments.

    The TypeError of such a call would have no frame of the user's code.
    """
    if not (inspect.isfunction(function) or inspect.ismethod(function)):
        return
    try:
        inspect.signature(function, follow_wrapped=False).bind(*names)
    except TypeError as error:
        code = function.__code__
        raise UsageError(
            f"{code.co_filename}:{code.co_firstlineno}: this function is called as "
            f"{code.co_name}({', '.join(names)}): {error}"
        ) from None
