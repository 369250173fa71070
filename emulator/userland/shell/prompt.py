"""The prompt of an interactive shell."""

from __future__ import annotations

import posixpath
import re
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.context import ShellContext

_DEFAULT: Final = {"gnu": r"\u@\h:\w\$ ", "busybox": r"\w \$ "}


def user_of(ctx: ShellContext) -> str:
    """The name of the user; in containers it is always root."""
    return ctx.env.get("USER") or "root"


def prompt(ctx: ShellContext) -> str:
    """The text of PS1, or of the machine's prompt; bash's escapes for user, host and directory."""
    user, home = user_of(ctx), ctx.env.get("HOME", "")
    place = ctx.cwd
    # busybox's shell of images shows the whole path.
    if ctx.style == "gnu" and home not in ("", "/") and f"{place}/".startswith(f"{home}/"):
        place = "~" + place[len(home) :]
    values = {
        "u": user,
        "h": ctx.hostname.partition(".")[0],
        "H": ctx.hostname,
        "w": place,
        "W": "~" if place == "~" else posixpath.basename(place) or "/",
        "$": "#" if user == "root" else "$",
        "n": "\n",
        "\\": "\\",
        # What is between these takes no room on the screen.
        "[": "",
        "]": "",
    }
    text = ctx.env.get("PS1") or ctx.prompts[user == "root"] or _DEFAULT[ctx.style]
    return re.sub(r"\\(.)", lambda found: values.get(found[1], found[0]), text)
