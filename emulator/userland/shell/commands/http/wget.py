"""wget, with the output of GNU wget 1.21 (not on a terminal) and of busybox."""

from __future__ import annotations

import asyncio
import re
from typing import Final

from podwire.emulator.userland.shell.commands.http.wget_busybox import busybox_wget
from podwire.emulator.userland.shell.commands.http.wget_gnu import gnu_wget
from podwire.emulator.userland.shell.commands.http.wget_options import parse_options
from podwire.emulator.userland.shell.context import Buffer, Command, ShellContext
from podwire.emulator.userland.shell.options import UnknownOptionError

GNU_USAGE = """wget: missing URL
Usage: wget [OPTION]... [URL]...

Try `wget --help' for more options.
"""
BUSYBOX_USAGE = """BusyBox v1.36.1 (2024-06-10 07:11:47 UTC) multi-call binary.

Usage: wget [-cqS] [--spider] [-O FILE] [-o LOGFILE] [--header STR]
\t[--post-data STR | --post-file FILE] [-Y on/off]
\t[--no-check-certificate] [-P DIR] [-U AGENT] [-T SEC] URL...

Retrieve files via HTTP or FTP

\t--spider\tOnly check URL existence: $? is 0 if exists
\t--header STR\tAdd STR (of form 'header: value') to headers
\t--post-data STR\tSend STR using POST method
\t--no-check-certificate\tDon't validate the server's certificate
\t-c\t\tContinue retrieval of aborted transfer
\t-q\t\tQuiet
\t-P DIR\t\tSave to DIR (default .)
\t-S    \t\tShow server response
\t-T SEC\t\tNetwork read timeout is SEC seconds
\t-O FILE\t\tSave to FILE ('-' for stdout)
\t-o LOGFILE\tLog messages to FILE
\t-U STR\t\tUse STR for User-Agent header
\t-Y on/off\tUse proxy
"""
_HEADER: Final = re.compile(r"[^:\s]+:[^\n]*", re.ASCII)


async def wget(ctx: ShellContext, argv: list[str]) -> int:
    """Retrieve each URL; returns the exit status of the last failure, else 0."""
    busybox = ctx.style == "busybox"
    try:
        options = parse_options(argv)
    except UnknownOptionError as error:
        if busybox:
            ctx.err(f"wget: unrecognized option: {error.word.lstrip('-')}\n{BUSYBOX_USAGE}")
            return 1
        ctx.err(f"wget: {error}\n" + GNU_USAGE.partition("\n")[2])
        return 2
    if not options.urls:
        ctx.err(COMMAND.usage_for(ctx))
        return 1
    for header in [] if busybox else options.headers:
        if header and not _HEADER.fullmatch(header):
            ctx.err(f"wget: --header: Invalid header ‘{header}’.\n")
            return 2
    status = 0
    log = Buffer()
    inner = ctx.redirected(stderr=log) if options.log_file else ctx
    for index, url in enumerate(options.urls):
        if index:
            await asyncio.sleep(options.wait_s)
        status = await (busybox_wget if busybox else gnu_wget)(inner, options, url) or status
    if options.log_file:
        ctx.files.write(ctx.path(options.log_file), bytes(log.data))
    return status


COMMAND: Final = Command(wget, usage=GNU_USAGE, busybox_usage=BUSYBOX_USAGE, interruptible=True)
