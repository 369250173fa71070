"""The API for authors of images.

Define an ``Image`` whose programs are coroutines that take a ``ContainerContext``, and register it
as an entry point of the group ``podwire.images``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.exports import lazy

if TYPE_CHECKING:
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.aio.stack_http import StackConnector
    from podwire.emulator.userland.permissions import Permissions
    from podwire.emulator.userland.shell.context import Command, ShellContext
    from podwire.emulator.userland.workloads.context import ContainerContext
    from podwire.emulator.userland.workloads.httpd import serve_until_stopped
    from podwire.emulator.userland.workloads.image import File, Image

__all__ = [
    "Command",
    "ContainerContext",
    "File",
    "Image",
    "Permissions",
    "ShellContext",
    "StackConnector",
    "StackNetwork",
    "serve_until_stopped",
]

_SOURCES = {
    "emulator.net.aio.stack": "StackNetwork",
    "emulator.net.aio.stack_http": "StackConnector",
    "emulator.userland.permissions": "Permissions",
    "emulator.userland.shell.context": "Command ShellContext",
    "emulator.userland.workloads.context": "ContainerContext",
    "emulator.userland.workloads.httpd": "serve_until_stopped",
    "emulator.userland.workloads.image": "File Image",
}

# Type checkers see only the imports above, so they report misspelled names.
if not TYPE_CHECKING:
    __getattr__ = lazy(__name__, _SOURCES)
