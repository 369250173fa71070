"""kubectl completion: accepted because tutorials begin with it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import Verb

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

_SHELLS: Final = ("bash", "zsh", "fish", "powershell")


async def completion(kube: Session) -> int:
    """Print a script that only explains why it is empty."""
    words = kube.args.words
    if not words:
        raise UsageError("Shell not specified.")
    if len(words) > 1:
        raise UsageError("Too many arguments. Expected only the shell type.")
    if words[0] not in _SHELLS:
        raise UsageError(f'Unsupported shell type "{words[0]}".')
    if kube.host is not None and kube.host.limits:
        raise UsageError(
            "Podwire's built-in kubectl has no completion script; use the stock kubectl"
        )
    kube.ctx.out(
        "# Podwire's built-in kubectl has no completion script.\n"
        "# The terminal in the browser completes kubectl's commands without one.\n"
    )
    return 0


VERB: Final = Verb(completion, {}, "kubectl completion (bash|zsh|fish|powershell)")
