"""Context managers that report uses that would have no effect.

``cluster.cut("a", "b")`` without ``async with`` injects no fault, so the test would pass without
testing anything.  Each block is therefore registered with ``unawaited`` until it is entered.
"""

from __future__ import annotations

import contextlib
import functools
import re
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import TYPE_CHECKING, Any, Final, NoReturn

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.testing.event_loop import running_loop, warn_if_frozen
from podwire.testing.unawaited import expect_use, expecting_retrieval, mark_used, never_entered

if TYPE_CHECKING:
    from collections.abc import Callable, Generator
    from types import TracebackType

    from podwire.testing.journal import Journal


# The remedies in the messages of code that is shared with the command line, and their replacements.
_REMEDIES: Final = {
    r" \(podwire \w+\)": "",
    r"; 'podwire heal .*?' restores it, or ": " (an injected fault); end the fault first, or ",
    r"; 'podwire heal .*?' restores it": " (an injected fault)",
    r"; see '(podwire|kubectl) [^']*'": "",
    r"'podwire hang (\w+)'": r"hang('\1')",
}


@contextlib.contextmanager
def python_remedies() -> Generator[None]:
    """Replace the commands that an error suggests, which do not help a Python caller."""
    try:
        yield
    except PodwireError as error:
        if len(error.args) == 1 and isinstance(text := error.args[0], str):
            for pattern, replacement in _REMEDIES.items():
                text = re.sub(pattern, replacement, text)
            error.args = (text,)
        raise


class NodeHandle:
    """The base of ``Node`` and ``SyncNode``, which are easily passed in place of their names."""


def check_text(where: str, value: object, hint: str) -> None:
    """Raise UsageError unless an argument is a string."""
    if isinstance(value, NodeHandle):
        hint = "pass node.address" if where == "routes" else "pass node.name"
    if not isinstance(value, str):
        raise UsageError(f"{where}: expected a string, got {value!r}; {hint}")


class Block[T](AbstractAsyncContextManager[T]):
    """The async context manager that a method of ``Cluster`` or ``Node`` returns."""

    def __init__(
        self,
        name: str,
        manager: AbstractAsyncContextManager[T],
        note: str = "",
        cluster: object = None,
    ) -> None:
        """``note`` is added to an error that ends the block, which the ``cluster`` also records."""
        self._journal: Journal | None = getattr(cluster, "_journal", None)
        self._name = name
        self._manager = manager
        self._note = note

    async def __aenter__(self) -> T:
        mark_used(self)
        running_loop()
        warn_if_frozen()
        with python_remedies():
            return await self._manager.__aenter__()

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> bool | None:
        if error is not None and self._note:
            error.add_note(self._note)
        try:
            if error is not None and self._journal is not None:
                await self._journal.before_cleanup(error, self._name)
        finally:
            with python_remedies(), expecting_retrieval(self._journal):
                is_handled = await self._manager.__aexit__(kind, error, traceback)
        return is_handled

    @property
    def problem(self) -> str:
        """The message for a block that is never entered."""
        return never_entered(f"cluster.{self._name}(…)", "async with")

    if not TYPE_CHECKING:  # type checkers already reject these

        def __await__(self) -> NoReturn:
            self._reject()

        def __enter__(self) -> NoReturn:
            self._reject()

        def __exit__(self, *_: object) -> None:
            """Never runs, but Python looks it up before it calls ``__enter__``."""

        def _reject(self) -> NoReturn:
            mark_used(self)
            raise TypeError(f"use 'async with cluster.{self._name}(…):'")


class SyncBlock[T](AbstractContextManager[T]):
    """The counterpart of ``Block`` for ``with``; ``call`` is the call that errors quote."""

    def __init__(self, call: str, manager: AbstractContextManager[T]) -> None:
        self._manager = manager
        self.problem = never_entered(call, "with")

    def __enter__(self) -> T:
        mark_used(self)
        return self._manager.__enter__()

    def __exit__(self, *exc: Any) -> bool | None:
        return self._manager.__exit__(*exc)


def block[**P, T](
    method: Callable[P, AbstractAsyncContextManager[T]],
) -> Callable[P, AbstractAsyncContextManager[T]]:
    """Decorate a method of Cluster that returns a context manager."""

    @functools.wraps(method)
    def made(*args: P.args, **options: P.kwargs) -> AbstractAsyncContextManager[T]:
        created = Block(method.__name__, method(*args, **options), cluster=args[0])
        expect_use(created, created._journal, created.problem)
        return created

    return made


def fault[**P, T](
    method: Callable[P, AbstractAsyncContextManager[T]],
) -> Callable[P, AbstractAsyncContextManager[T]]:
    """Decorate like ``block``, and name the fault in a note on any exception that ends the block.

    The fault is healed by the time that the test's report is written.
    """

    @functools.wraps(method)
    def made(*args: P.args, **options: P.kwargs) -> AbstractAsyncContextManager[T]:
        check_switches(one_way=options.get("one_way"), one=options.get("one"))
        check_switches(may_miss=options.get("may_miss"))
        words = [repr(each) for each in args[1:]]
        words += [f"{key}={value!r}" for key, value in options.items() if key != "may_miss"]
        note = f"(active fault: {method.__name__}({', '.join(words)}))"
        created = Block(method.__name__, method(*args, **options), note, args[0])
        expect_use(created, created._journal, created.problem)
        return created

    return made


def check_switches(**switches: object) -> None:
    """Raise UsageError for a string such as "false", which Python would take as true."""
    for name, value in switches.items():
        if isinstance(value, str) and value.lower() not in ("", "true", "yes", "on", "1"):
            raise UsageError(f"{name}: expected True or False, got the string {value!r}")
