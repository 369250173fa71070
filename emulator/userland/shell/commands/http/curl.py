"""curl, with the messages and exit codes of 7.88; in 2017 and 2018, the user agent is 7.29's."""

from __future__ import annotations

import asyncio
from typing import Final

from podwire.emulator.base.backoff import BackoffPolicy
from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.commands.http.curl_options import (
    HELP_HINT,
    Options,
    parse_options,
)
from podwire.emulator.userland.shell.commands.http.curl_transfer import (
    CurlError,
    elapsed_s,
    perform,
    user_agent,
)
from podwire.emulator.userland.shell.commands.http.curl_write_out import (
    Transfer,
    render_write_out,
    unsupported_variable,
)
from podwire.emulator.userland.shell.context import (
    Command,
    ShellContext,
)
from podwire.emulator.userland.shell.input import all_lines
from podwire.emulator.userland.shell.options import not_emulated

# The responses that --retry treats as transient, and its delays.
_TRANSIENT: Final = (408, 429, 500, 502, 503, 504)
RETRY: Final = BackoffPolicy(1.0, 600.0)
USAGE = """Usage: curl [options...] <url>
 -d, --data <data>          HTTP POST data
 -f, --fail                 Fail fast with no output on HTTP errors
 -h, --help <category>      Get help for commands
 -i, --include              Include protocol response headers in the output
 -o, --output <file>        Write to file instead of stdout
 -O, --remote-name          Write output to a file named as the remote file
 -s, --silent               Silent mode
 -T, --upload-file <file>   Transfer local FILE to destination
 -u, --user <user:password> Server user and password
 -A, --user-agent <name>    Send User-Agent <name> to server
 -v, --verbose              Make the operation more talkative
 -V, --version              Show version number and quit

This is not the full help, this menu is stripped into categories.
Use "--help category" to get an overview of all categories.
For all options use the manual or "--help all".
"""


async def curl(ctx: ShellContext, argv: list[str]) -> int:
    """Transfer each URL; returns the exit code of the last failure, else 0."""
    try:
        options = parse_options(argv)
    except UsageError as error:
        ctx.err(str(error))
        return 2
    if options.on("help"):
        ctx.out(COMMAND.usage)
        return 0
    if options.on("version"):
        ctx.out(f"{user_agent(ctx).replace('/', ' ')} (x86_64-pc-linux-gnu)\nProtocols: http \n")
        return 0
    if not options.urls:
        ctx.err(HELP_HINT)
        return 2
    if "=" not in options.cookie:
        # It names a file, and curl ignores one that is missing.
        if options.cookie == "-" or (options.cookie and ctx.files.exists(ctx.path(options.cookie))):
            raise not_emulated("reading cookies from a file", 2)
        options.cookie = ""
    template = options.write_out
    if template.startswith("@"):
        template = "".join(await all_lines(ctx, [template[1:]], "curl"))
        if ctx.status:
            return 26
    if name := unsupported_variable(template):
        raise not_emulated(f"the --write-out variable '{name}'", 2)
    if options.dump_header not in ("", "-"):
        ctx.files.write(ctx.path(options.dump_header), b"")
    status = 0
    for index, url in enumerate(options.urls):
        output = options.outputs[index] if index < len(options.outputs) else ""
        try:
            transfer = await _with_retries(
                ctx, options, url, url.rpartition("/")[2] if output is None else output
            )
        except BrokenPipeError:
            return 23
        status = transfer.exit_code or status
        out, err = render_write_out(template, transfer)
        ctx.out(out)
        ctx.err(err)
    return status


async def _with_retries(ctx: ShellContext, options: Options, url: str, output: str) -> Transfer:
    """Transfer a URL, again after transient errors with --retry; returns the last attempt."""
    began = ctx.clock.monotonic()
    left, backoff = int(options.retry), RETRY.initial_s
    while True:
        transfer = Transfer(url, ctx.clock.monotonic(), output)
        error = await _attempt(ctx, options, transfer)
        transfer.total_s = ctx.clock.monotonic() - transfer.started
        if error is not None:
            transfer.exit_code, transfer.error = error.code, str(error)
            _print_error(ctx, options, error.code, str(error))
        problem = _transient_problem(options, transfer, error)
        if not (problem and left) or 0 < options.retry_max_time <= ctx.clock.monotonic() - began:
            return transfer
        delay = transfer.retry_after_s or options.retry_delay or backoff
        if not options.on("silent"):
            ctx.err(
                f"Warning: Problem {problem}. Will retry in {delay:.0f} seconds. "
                f"{left} retries left.\n"
            )
        await asyncio.sleep(delay)
        left, backoff = left - 1, RETRY.after(backoff)


def _transient_problem(options: Options, transfer: Transfer, error: CurlError | None) -> str:
    """Return curl's words for a reason to retry, or ""."""
    if transfer.exit_code in (6, 28):
        return ": timeout"
    if error is not None and error.is_refused and options.on("retry-connrefused"):
        return ": connection refused"
    if transfer.exit_code in (0, 22) and transfer.status in _TRANSIENT:
        return ": HTTP error"
    return "(retrying all errors)" if error is not None and options.on("retry-all-errors") else ""


async def _attempt(ctx: ShellContext, options: Options, transfer: Transfer) -> CurlError | None:
    try:
        async with asyncio.timeout(options.max_time or None):
            await perform(ctx, options, transfer)
    except TimeoutError:
        after = f"timed out after {round(elapsed_s(ctx, transfer) * 1000)} milliseconds"
        if transfer.connects and transfer.url.lower().startswith("telnet:"):
            return CurlError(28, "Time-out")
        if transfer.connects:
            return CurlError(28, f"Operation {after} with {transfer.size} bytes received")
        return CurlError(28, f"{'Resolving' if transfer.is_resolving else 'Connection'} {after}")
    except CurlError as error:
        return error
    return None


def _print_error(ctx: ShellContext, options: Options, code: int, text: str) -> None:
    if not options.on("silent") or options.on("show-error"):
        ctx.err(f"curl: ({code}) {text}\n")


COMMAND: Final = Command(curl, usage=USAGE, interruptible=True)
