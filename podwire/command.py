"""The ``podwire`` entry point, which exits quietly on Ctrl-C even during its imports."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from typing import Final, NoReturn

INTERRUPTED: Final = 130
# After Ctrl-C, for a reader that has stopped reading: output that waits for it is lost then.
LAST_OUTPUT_S: Final = 0.5


def main(argv: list[str] | None = None) -> int:
    """Run ``podwire`` and return its exit code."""
    handler = signal.getsignal(signal.SIGINT)
    if handler is signal.default_int_handler:  # and not ignored, as nohup and shells set it
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    if not os.path.exists(__spec__.cached or ""):
        # Python has just imported this module and kept no bytecode: because of
        # PYTHONDONTWRITEBYTECODE, or because it may not write there.
        from podwire.emulator.base.files.cache_files import keep_bytecode

        keep_bytecode()
    from podwire.emulator.cli.main import main as run

    try:
        signal.signal(signal.SIGINT, handler)
        return run(argv)
    except KeyboardInterrupt:
        return INTERRUPTED


def run_and_exit() -> NoReturn:
    """Run ``podwire`` as the whole program.

    Its exit code ends the process immediately: finalizing hundreds of modules would take
    longer than many a subcommand.
    """
    code = main()
    if code == INTERRUPTED:
        from threading import Thread

        signal.signal(signal.SIGINT, signal.SIG_IGN)  # once is enough
        last = Thread(target=_flush, daemon=True)
        last.start()
        last.join(LAST_OUTPUT_S)
        os._exit(code)
    try:
        sys.stdout.flush()
        sys.stderr.flush()
    except (OSError, ValueError, AttributeError):  # closed: Python has its own way to end then
        sys.exit(code)
    os._exit(code)


def _flush() -> None:
    with contextlib.suppress(OSError, ValueError, AttributeError):
        sys.stdout.flush()
        sys.stderr.flush()
