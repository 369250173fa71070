"""The ``podwire`` entry point, which exits quietly on Ctrl-C even during its imports.

Until ``main`` has installed its handler, Ctrl-C prints Python's traceback.  So this module and
``podwire/__init__.py`` import neither ``typing`` nor ``signal``, which take about 10 ms.
"""

from __future__ import annotations

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    import signal
    from typing import Final, NoReturn
else:
    import _signal as signal

INTERRUPTED: Final = 130
# After Ctrl-C, for a reader that has stopped reading: output that waits for it is lost then.
LAST_OUTPUT_S: Final = 0.5
# These subcommands install their own handler before they create anything.
_STARTS_CLUSTER: Final = ("up", "start")


def main(argv: list[str] | None = None) -> int:
    """Run ``podwire`` and return its exit code."""
    handler = signal.getsignal(signal.SIGINT)
    if handler is signal.default_int_handler:  # and not ignored, as nohup and shells set it
        signal.signal(signal.SIGINT, _exit_immediately)
    if not os.path.exists(__spec__.cached or ""):
        # Python has just imported this module and kept no bytecode: because of
        # PYTHONDONTWRITEBYTECODE, or because it may not write there.
        from podwire.emulator.base.files.cache_files import keep_bytecode

        keep_bytecode()
    from podwire.cli.main import main as run
    from podwire.emulator.host.own_node import hide_wrappers

    hide_wrappers()
    arguments = sys.argv[1:] if argv is None else argv
    try:
        if not (arguments and arguments[0] in _STARTS_CLUSTER):
            signal.signal(signal.SIGINT, handler)
        return run(arguments, owns_process=argv is None)
    except KeyboardInterrupt:
        return INTERRUPTED


def _exit_immediately(number: int, frame: object) -> NoReturn:
    """Exit on Ctrl-C: nothing has changed yet, and an import could swallow a KeyboardInterrupt."""
    os._exit(INTERRUPTED)


def run_and_exit() -> NoReturn:
    """Run ``podwire`` as the whole program.

    Its exit code ends the process immediately: finalizing hundreds of modules would take
    longer than many a subcommand.
    """
    code = main()
    if code == INTERRUPTED:
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # once is enough
        from threading import Thread

        last = Thread(target=_flush, daemon=True)
        last.start()
        last.join(LAST_OUTPUT_S)
        os._exit(code)
    try:
        sys.stdout.flush()
        sys.stderr.flush()
    except OSError, ValueError, AttributeError:  # closed: Python has its own way to end then
        sys.exit(code)
    os._exit(code)


def _flush() -> None:
    import contextlib

    with contextlib.suppress(OSError, ValueError, AttributeError):
        sys.stdout.flush()
        sys.stderr.flush()
