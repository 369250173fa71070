"""Imports the program that a string such as ``"shop.main:app"`` names."""

from __future__ import annotations

import contextlib
import importlib
import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.testing.serving.modules import separation
from podwire.testing.serving.modules.libraries import separate_libraries
from podwire.testing.serving.modules.proxy import unwrapped

if TYPE_CHECKING:
    from collections.abc import Sequence

IMPORT_ADVICE: Final = (
    "As under Uvicorn, modules are imported on the event loop. Move what waits or runs a loop into "
    "a startup hook or a main function."
)


class ImportString:
    """A module and an attribute, both of which may have dots; raises UsageError for other text."""

    def __init__(self, text: str) -> None:
        self._text = text
        self.module, _, attribute = text.partition(":")
        self._attributes = attribute.split(".")
        # A file's name need not be an identifier.
        is_module = re.fullmatch(r"[\w-]+(\.[\w-]+)*", self.module)
        if not (is_module and all(each.isidentifier() for each in self._attributes)):
            raise UsageError(
                f"{text!r} is not an import string: expected 'MODULE:ATTRIBUTE', such as "
                "'shop.main:app'; name a factory without parentheses"
            )

    def __repr__(self) -> str:
        return f"the import of {self._text!r}"

    def __call__(self) -> Any:
        """Return the caller's copy of the program; the errors of its modules propagate."""
        found = unwrapped(self._import_module())
        for index, attribute in enumerate(self._attributes):
            try:
                found = getattr(found, attribute)
            except AttributeError as error:
                missing = ".".join(self._attributes[: index + 1])
                raise UsageError(
                    f"cannot serve {self._text!r}: the module {self.module!r} has no attribute "
                    f"{missing!r}; name its application, factory or main function"
                ) from error
        return found

    def _import_module(self) -> object:
        try:
            return importlib.import_module(self.module)
        except ModuleNotFoundError as error:
            if not f"{self.module}.".startswith(f"{error.name}."):
                raise
            raise UsageError(
                f"cannot serve {self._text!r}: there is no module {error.name!r}; install the "
                "project, or add its directory to sys.path, as pytest's option 'pythonpath' does"
            ) from None


def separate_modules(
    program: object, libraries: Sequence[str]
) -> contextlib.AbstractContextManager[None]:
    """Return the block in which a program can start, if it is an import string."""
    if isinstance(program, str):
        return separation.separating(ImportString(program).module, *separate_libraries(libraries))
    if libraries:
        raise UsageError("serve: separate= needs an import string, such as 'shop.main:app'")
    return contextlib.nullcontext()
