"""The permissions that nginx needs at startup, and those with which its workers read files."""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.host.linux.core.users import find_user
from podwire.emulator.userland.permission_checks import are_permissions_checked
from podwire.emulator.userland.permissions import EXECUTE, WRITE, Identity
from podwire.emulator.userland.program_io import read_text
from podwire.emulator.userland.shell.files import MemoryFiles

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
WORKER: Final = "nginx"


def configured_paths(config: Config) -> dict[str, str]:
    """Return the paths that a configuration sets, and its ``user``, by their directives."""
    words = {name: config.http.word(name) for name in TEMPORARY_PATHS}
    words["pid"] = config.main.word("pid")
    paths = {name: config.path(word.rstrip("/")) for name, word in words.items() if word}
    return paths | {"user": config.main.word("user", WORKER)}


def startup_error(files: Files, configured: Mapping[str, str]) -> str:
    """Return why nginx may not start, or ""; ``configured`` is from ``configured_paths``."""
    for directive, name in TEMPORARY_PATHS.items():
        path = configured.get(directive, f"{CACHE}/{name}")
        if not files.is_dir(path) and (reason := _denial(files, posixpath.dirname(path))):
            return f'mkdir() "{path}" failed ({reason})'
        if (uid := _new_owner(files, path, configured.get("user", WORKER))) is not None:
            return f'chown("{path}", {uid}) failed (1: Operation not permitted)'
    path = configured.get("pid", PID_FILE)
    if path.startswith("/dev/"):
        return ""
    place = path if files.exists(path) else posixpath.dirname(path)
    # /var/run is a link to /run, so a volume at either serves both.
    places = ("/run", "/var/run") if place in ("/run", "/var/run") else (place,)
    reasons = [_denial(files, each) for each in places if files.exists(each)]
    return f'open() "{path}" failed ({reasons[0]})' if reasons and all(reasons) else ""


def as_worker(files: Files, user: str = WORKER) -> Files:
    """Return the files as the workers see them, who run as ``user`` if the master is root."""
    worker = _worker(files, user)
    return files.as_user(worker) if worker and isinstance(files, MemoryFiles) else files


def _worker(files: Files, user: str) -> Identity | None:
    """Return the workers' identity; None if it is the master's."""
    if not isinstance(files, MemoryFiles) or files.user.uid or not are_permissions_checked():
        return None
    try:
        found = find_user(user, read_text(files.read, "/etc/passwd"), "")
    except ValueError:  # the images of the Ingress controller and of Gateways have no such user
        return None
    return Identity(found.uid, (found.gid,), frozenset()) if found.uid else None


def _new_owner(files: Files, path: str, user: str) -> int | None:
    """Return the workers' user ID if root has to give them a directory, but lacks CAP_CHOWN."""
    if not isinstance(files, MemoryFiles) or "CHOWN" in files.user.capabilities:
        return None
    worker = _worker(files, user)
    return worker.uid if worker and files.owner_of(path)[0] != worker.uid else None


def _denial(files: Files, path: str) -> str:
    """Return nginx's text for the error of writing to a file or directory, or ""."""
    try:
        files.check_access(path, WRITE | EXECUTE if files.is_dir(path) else WRITE)
    except FileNotFoundError:  # the built-in image lacks most directories of the real one
        return ""
    except OSError as error:
        return f"{linux.errno_of(error)}: {linux.reason(error)}"
    return ""
