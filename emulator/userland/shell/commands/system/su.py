"""su."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.commands.system.sudo import su
from podwire.emulator.userland.shell.context import Command

COMMAND: Final = Command(su, usage="su [-] [-c COMMAND]", in_images=("gnu", "busybox"))
