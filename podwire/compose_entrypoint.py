"""Runs the command of a service of compose.yaml, with paths that its unprivileged user can use.

    python3 -P -m podwire.compose_entrypoint COMMAND...

Mounted files keep the host's owner and mode, so that user cannot read those of a clone that was
made with umask 077.  The image has copies of them.  A readable mount takes precedence, so that an
edit needs no build.  Every container starts here, so this imports nothing else of Podwire.
"""

from __future__ import annotations

import os
import sys
from typing import Final

# Has each copy below the path of its mount; see the Dockerfile.
COPIES: Final = "/opt/podwire/copies"
# The mounts of compose.yaml, and the origin of each one in the clone.
EXAMPLES: Final = "/etc/podwire/examples"
FILES: Final = {
    "/etc/podwire/cluster.yaml": "examples/compose-cluster.yaml",
    "/proxy.py": "examples/compose-service/proxy.py",
}
SUITE: Final = "/tests"
DEFAULT_SUITE: Final = "examples/compose-tests"
REPORTS: Final = "/reports"
# pytest would resolve the paths of these options in the suite's directory, which is read-only.
REPORT_OPTIONS: Final = (
    "--junitxml",
    "--junit-xml",
    "--log-file",
    "--podwire-capture",
    "--podwire-summary",
)


def main(command: list[str]) -> None:
    """Replace this process with the command."""
    if "pytest" in command:
        _prepare_tests()
        command = with_report_paths(command)
    else:
        command = [_with_readable_path(argument) for argument in command]
    os.execvp(command[0], command)


def with_report_paths(command: list[str]) -> list[str]:
    """Return pytest's command with the relative paths of reports resolved in ``REPORTS``."""
    resolved: list[str] = []
    for argument in command:
        option, _, path = argument.partition("=")
        if resolved and resolved[-1] in REPORT_OPTIONS:
            resolved.append(os.path.join(REPORTS, argument))
        elif path and option in REPORT_OPTIONS:
            resolved.append(f"{option}={os.path.join(REPORTS, path)}")
        else:
            resolved.append(argument)
    return resolved


def readable(mount: str, origin: str) -> str:
    """Return the mounted path or, with a warning, its copy; exit if neither can be used."""
    if not _is_denied(mount):
        return mount
    copy = COPIES + mount
    problem = _unreadable(origin)
    if not os.path.exists(copy):
        sys.exit(f"podwire: {problem}")
    # The size is all that shows an edit: the build cache does not update modification times.
    if os.path.isfile(mount) and os.path.getsize(mount) != os.path.getsize(copy):
        sys.exit(f"podwire: {problem}, or build the image again to update its copy")
    print(
        f"podwire: warning: {problem}. Using the image's copy, which only a build updates",
        file=sys.stderr,
        flush=True,
    )
    return copy


def _with_readable_path(argument: str) -> str:
    if argument in FILES:
        return _in_examples(readable(argument, FILES[argument]), FILES[argument])
    option, _, path = argument.partition("=")
    if option == "--network" and path.endswith(".py") and not os.path.exists(path):
        directory, _, rest = os.path.normpath(path).partition("/")
        if directory != "examples":
            sys.exit(
                f"podwire: PODWIRE_NETWORK: the containers do not have {path}; put the file in "
                "the clone's directory examples, and name it as ./examples/NAME.py"
            )
        return f"{option}={readable(f'{EXAMPLES}/{rest}', path)}"
    return argument


def _in_examples(mount: str, origin: str) -> str:
    """Return a file's path in the directory's mount, unless the user has mounted another file.

    The mount of a single file keeps the old content after an editor has replaced the file.
    """
    path = EXAMPLES + origin.removeprefix("examples")
    try:
        return path if os.path.samefile(mount, path) else mount
    except OSError:
        return mount


def _prepare_tests() -> None:
    """Check the mounts, for which pytest would print a traceback, and enter the suite."""
    if not os.access(REPORTS, os.W_OK):
        sys.exit(
            f"podwire: user {os.getuid()} cannot write to the directory of PODWIRE_REPORTS; "
            "create it with 'mkdir -m 777'"
        )
    if _is_denied(SUITE):
        origin = os.environ.get("PODWIRE_TESTS") or DEFAULT_SUITE
        if os.path.normpath(origin) != DEFAULT_SUITE:
            sys.exit(f"podwire: {_unreadable(origin)}")
        os.chdir(readable(SUITE, origin))


def _is_denied(path: str) -> bool:
    """Return whether permissions prevent reading; the command reports any other error itself."""
    try:
        os.close(os.open(path, os.O_RDONLY))
    except OSError as error:
        return isinstance(error, PermissionError)
    return False


def _unreadable(origin: str) -> str:
    import shlex

    directory = "examples" if os.path.normpath(origin).startswith("examples/") else origin
    remedy = f"chmod -R a+rX {shlex.quote(directory)}"
    return f"user {os.getuid()} cannot read {origin}; to allow it, run `{remedy}`"


if __name__ == "__main__":
    main(sys.argv[1:])
