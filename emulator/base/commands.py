"""The commands that messages suggest, and the cluster that ``podwire`` commands act on.

A suggested command is a ``Command``, never formatted text: only ``str()`` quotes it, and nothing
rewrites the result.
"""

from __future__ import annotations

import contextlib
import os
import re
import shlex
from contextvars import ContextVar
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.printable import CONTROLS, printable

if TYPE_CHECKING:
    from collections.abc import Generator, Sequence

DEFAULT_CLUSTER: Final = "podwire"
# Set by "podwire env": the cluster of the commands that name none.
CLUSTER_VARIABLE: Final = "PODWIRE_CLUSTER"
_suggested_cluster: Final = ContextVar("suggested_cluster", default="")
_is_in_browser: Final = ContextVar("is_in_browser", default=False)
# Inside single quotes, fish interprets a backslash only before another one or a quote.  Such a
# backslash is written outside the quotes, where all shells agree.
_ESCAPE_IN_FISH: Final = re.compile(r"\\(?=[\\'])")


class Command(NamedTuple):
    """A command for the user's shell; ``str()`` returns it on one line, safe to paste.

    ``program`` is a literal such as "podwire nodes add".  If ``cluster`` is set, ``--name``
    follows the program.
    """

    program: str
    arguments: tuple[str, ...] = ()
    cluster: str = ""

    @classmethod
    def of(cls, words: Sequence[str]) -> Command:
        """Return the command whose program is the first of some words."""
        return cls(words[0], tuple(words[1:]))

    def __str__(self) -> str:
        name = ("--name", self.cluster) if self.cluster else ()
        return " ".join(map(_quote, (*self.program.split(" "), *name, *self.arguments)))


def _quote(word: str) -> str:
    if printable(word) == word:
        return word if word == "!" else _ESCAPE_IN_FISH.sub(r"'\\\\'", shlex.quote(word))
    # A quote is written in octal too, so that a shell without $'...' still reads a single word.
    return "$'" + re.sub(f"[{CONTROLS}'\\\\!]", _octal, word) + "'"


def _octal(found: re.Match[str]) -> str:
    errors = "surrogateescape" if "\udc80" <= found[0] <= "\udcff" else "surrogatepass"
    return "".join(f"\\{byte:03o}" for byte in found[0].encode(errors=errors))


def suggest(subcommand: str, *arguments: str) -> Command:
    """Return a ``podwire`` command for the cluster that ``suggesting_for`` has set."""
    return Command(f"podwire {subcommand}", arguments, _suggested_cluster.get())


def suggest_restart(*arguments: str) -> str:
    """Return a command line that resumes the running cluster with options of ``podwire start``."""
    return f"{suggest('stop')} && {suggest('start', *arguments)}"


@contextlib.contextmanager
def suggesting_for(cluster: str) -> Generator[None]:
    """Make ``suggest`` name a cluster ("": none) in this block and in the tasks that it starts."""
    token = _suggested_cluster.set(cluster)
    try:
        yield
    finally:
        _suggested_cluster.reset(token)


def advise(text: str, *, in_browser: str) -> str:
    """Return advice that needs an installed Podwire or the host, or its variant for the page."""
    return in_browser if _is_in_browser.get() else text


@contextlib.contextmanager
def advising_in_browser() -> Generator[None]:
    """Make ``advise`` address the page's user in this block, and in the clusters that it starts.

    The platform does not decide this: a replay under CPython must print what the page printed.
    """
    token = _is_in_browser.set(True)
    try:
        yield
    finally:
        _is_in_browser.reset(token)


def selected_cluster() -> str:
    """Return the name that a command without ``--name`` uses in this shell; it may be invalid."""
    return os.environ.get(CLUSTER_VARIABLE) or DEFAULT_CLUSTER


def needs_name(cluster: str) -> bool:
    """Return False if both this shell and a new one use the cluster without ``--name``."""
    return not cluster == selected_cluster() == DEFAULT_CLUSTER


def in_terminal(cluster: str) -> contextlib.AbstractContextManager[None]:
    """Like ``suggesting_for``, but omit a name that this shell does not need."""
    return suggesting_for(cluster if needs_name(cluster) else "")


def log_of(component: str, *, is_supervised: bool) -> str:
    """Return where a component's log is; only a supervised cluster has log files."""
    if _is_in_browser.get():
        return str(suggest("exec", component, "--", "journalctl"))
    if is_supervised:
        return str(suggest("logs", component))
    return f"see the terminal or container of {component}"


def reading_log(advice: str, component: str, *, is_supervised: bool) -> Remedy:
    """Return advice that ends with the command for a component's log, or with where it is."""
    log = log_of(component, is_supervised=is_supervised)
    has_command = is_supervised or _is_in_browser.get()
    return Remedy(advice, log) if has_command else Remedy(f"{advice}: {log}")
