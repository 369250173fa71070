"""Checks that nginx could create its temporary directories and its PID file."""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.userland.shell.permissions import EXECUTE, WRITE

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.userland.nginx.core.config import Config
    from podwire.emulator.userland.program_io import Files

CACHE: Final = "/var/cache/nginx"
# The directives, and the names in CACHE that are their defaults.
TEMPORARY_PATHS: Final = {
    "client_body_temp_path": "client_temp",
    "proxy_temp_path": "proxy_temp",
    "fastcgi_temp_path": "fastcgi_temp",
    "uwsgi_temp_path": "uwsgi_temp",
    "scgi_temp_path": "scgi_temp",
}
PID_FILE: Final = "/run/nginx.pid"


def configured_paths(config: Config) -> dict[str, str]:
    """Return the paths that a configuration sets, by their directives."""
    words = {name: config.http.word(name) for name in TEMPORARY_PATHS}
    words["pid"] = config.main.word("pid")
    return {name: config.path(word.rstrip("/")) for name, word in words.items() if word}


def startup_error(files: Files, configured: Mapping[str, str]) -> str:
    """Return why nginx may not start, or ""; ``configured`` maps directives to their paths."""
    for directive, name in TEMPORARY_PATHS.items():
        path = configured.get(directive, f"{CACHE}/{name}")
        if not files.is_dir(path) and (reason := _denial(files, posixpath.dirname(path))):
            return f'mkdir() "{path}" failed ({reason})'
    path = configured.get("pid", PID_FILE)
    if path.startswith("/dev/"):
        return ""
    place = path if files.exists(path) else posixpath.dirname(path)
    # /var/run is a link to /run, so a volume at either serves both.
    places = ("/run", "/var/run") if place in ("/run", "/var/run") else (place,)
    reasons = [_denial(files, each) for each in places if files.exists(each)]
    return f'open() "{path}" failed ({reasons[0]})' if reasons and all(reasons) else ""


def _denial(files: Files, path: str) -> str:
    """Return nginx's text for the error of writing to a file or directory, or ""."""
    try:
        files.check_access(path, WRITE | EXECUTE if files.is_dir(path) else WRITE)
    except FileNotFoundError:  # the built-in image lacks most directories of the real one
        return ""
    except OSError as error:
        return f"{linux.errno_of(error)}: {linux.reason(error)}"
    return ""
