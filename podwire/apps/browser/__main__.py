"""The process of ``podwire learn replay``, which behaves like a browser's interpreter."""

from __future__ import annotations

import signal
import sys

from podwire.apps.browser.boot import behave_as_in_browser


def main() -> int:
    """Replay a session; the arguments are the time limit in seconds or "", and the files."""
    limit, *files = sys.argv[1:]
    behave_as_in_browser()
    from podwire.apps.browser import replay

    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    try:
        return replay.main(*files, limit_s=float(limit) if limit else None)
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
    except BrokenPipeError:
        return 128 + signal.SIGPIPE


if __name__ == "__main__":
    sys.exit(main())
