"""The server's startup and shutdown log messages, for each version."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.core.log import NOTICE, WARNING, log_line

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

_LOGO: Final = r"""                _._
           _.-``__ ''-._
      _.-``    `.  `_.  ''-._           Redis {version} (00000000/0) 64 bit
  .-`` .-```.  ```\/    _.,_ ''-._
 (    '      ,       .-`  | `,    )     Running in {mode} mode
 |`-._`-...-` __...-.``-._|'` _.-'|     Port: {port}
 |    `-._   `._    /     _.-'    |     PID: 1
  `-._    `-._  `-./  _.-'    _.-'
 |`-._`-._    `-.__.-'    _.-'_.-'|
 |    `-._`-._        _.-'_.-'    |           {site}
  `-._    `-._`-.__.-'_.-'    _.-'
 |`-._`-._    `-.__.-'    _.-'_.-'|
 |    `-._`-._        _.-'_.-'    |
  `-._    `-._`-.__.-'_.-'    _.-'
      `-._    `-.__.-'    _.-'
          `-._        _.-'
              `-.__.-'"""
_NO_FILE: Final = (
    "Warning: no config file specified, using the default config. In order to specify a config "
    "file use redis-server /path/to/redis.conf"
)
_OLD_WARNINGS: Final = (
    "WARNING you have Transparent Huge Pages (THP) support enabled in your kernel. This will "
    "create latency and memory usage issues with Redis. To fix this issue run the command 'echo "
    "never > /sys/kernel/mm/transparent_hugepage/enabled' as root, and add it to your "
    "/etc/rc.local in order to retain the setting after a reboot. Redis must be restarted after "
    "THP is disabled.",
    "WARNING: The TCP backlog setting of 511 cannot be enforced because "
    "/proc/sys/net/core/somaxconn is set to the lower value of 128.",
)


def logo(version: str, port: int) -> str:
    """The drawing; up to 3.2 every log begins with it."""
    numbers = tuple(int(part) for part in version.split("."))
    text = _LOGO.format(
        version=version,
        port=port,
        mode="standalone" if numbers >= (3,) else "stand alone",
        site="https://redis.io" if numbers >= (6, 2) else "http://redis.io",
    )
    # All but those with a value are filled up with blanks; the fourth lacks one.
    lines = [
        line if re.search(r"Redis|Running|Port|PID", line) else line.ljust(68 if at == 3 else 69)
        for at, line in enumerate(text.splitlines())
    ]
    return "\n".join([*lines, "", ""])


def beginning(
    version: str, role: str, port: int, now_s: float, *, configured: bool, show_logo: bool
) -> Iterator[str]:
    """The text before the server listens; each item ends with its line end."""
    numbers = tuple(int(part) for part in version.split("."))
    # Much that was a warning became a notice with 7.2.
    usual = NOTICE if numbers >= (7, 2) else WARNING

    def line(who: str, level: str, text: str) -> str:
        return log_line(numbers, who, level, text, now_s) + "\n"

    if numbers >= (4,):
        yield line("C", usual, "oO0OoO0OoO0Oo Redis is starting oO0OoO0OoO0Oo")
        yield line(
            "C",
            usual,
            f"Redis version={version}, bits=64, commit=00000000, modified=0, pid=1, just started",
        )
        yield line("C", usual if configured else WARNING, _loaded(configured=configured))
    elif not configured:
        yield line("C", WARNING, _NO_FILE)
    if numbers >= (6, 2):
        yield line(role, NOTICE, "monotonic clock: POSIX clock_gettime")
    if numbers < (4,) or show_logo:
        yield logo(version, port)
    else:
        yield line(role, NOTICE, f"Running mode=standalone, port={port}.")
    if numbers >= (4,):
        yield line(role, usual, "Server initialized")
    else:
        yield line(role, WARNING, f"Server started, Redis version {version}")
        if numbers < (3,):
            yield from (line(role, WARNING, text) for text in _OLD_WARNINGS)


def _loaded(*, configured: bool) -> str:
    return "Configuration loaded" if configured else _NO_FILE


def ready(version: tuple[int, ...], port: int) -> str:
    """The message when clients can connect."""
    if version < (4,):
        return f"The server is now ready to accept connections on port {port}"
    return "Ready to accept connections tcp" if version >= (7, 2) else "Ready to accept connections"


def terminated(version: tuple[int, ...], now_s: float) -> str:
    """The line that the handler of SIGTERM writes."""
    if version < (3,):
        return f"[1 | signal handler] ({int(now_s)}) Received SIGTERM, scheduling shutdown..."
    comma = "," if version < (4,) else ""
    return f"1:signal-handler ({int(now_s)}) Received SIGTERM{comma} scheduling shutdown..."


def end(log: Callable[[str, str], None], *, saving: bool, save: Callable[[], None]) -> None:
    """Write the last lines, and save in between."""
    log("User requested shutdown...", WARNING)
    if saving:
        log("Saving the final RDB snapshot before exiting.", NOTICE)
        save()
    log("Redis is now ready to exit, bye bye...", WARNING)
