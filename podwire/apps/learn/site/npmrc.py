"""Reads npm's settings from the environment and the ``.npmrc`` files, with npm's precedence."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

# Several times a bundle of all public CAs in ``ca[]`` lines.
MAX_FILE_BYTES: Final = 4 * 1024 * 1024
_PREFIX: Final = "npm_config_"
# ${NAME}, or ${NAME?} for a variable that may be unset, with the backslashes in front of it.
_VARIABLE: Final = re.compile(r"(?<!\\)(\\*)\$\{([^${}?]+)(\?)?\}")
# An unquoted value ends at the first ; or # that has no backslash.
_BEFORE_COMMENT: Final = re.compile(r"(?:\\.?|[^\\;#])*")


class Setting(NamedTuple):
    """A value, its text before variables were expanded, and its place for messages."""

    value: str
    written: str
    origin: str


Settings = dict[str, Setting]


def load(warn: Callable[[str], None]) -> Settings:
    """Merge the environment with the project's, the user's, the global and npm's own file."""

    def read(path: Path | None) -> Settings:
        return {} if path is None else _read(path, warn)

    built_in = read(_built_in_file())
    settings = read(_project_directory(Path.cwd()) / ".npmrc") | from_environment(os.environ)
    user_file = path_of(built_in | settings, "userconfig") or Path(os.path.expanduser("~/.npmrc"))
    settings = read(user_file) | settings
    settings = read(_global_file(built_in | settings)) | settings
    return built_in | settings


def text_of(settings: Settings, key: str) -> str:
    """Return the value of a setting, or "" if it is missing or turned off."""
    value = settings[key].value if key in settings else ""
    return "" if value in ("false", "null") else value


def path_of(settings: Settings, key: str) -> Path | None:
    """Return the path that a setting names, if any."""
    text = text_of(settings, key)
    return Path(os.path.expanduser(text)) if text else None


def from_environment(environment: Mapping[str, str]) -> Settings:
    """Return the settings of the ``npm_config_*`` variables; lower case overrides upper case."""
    settings = {}
    for name, text in sorted(environment.items()):
        if not (name.lower().startswith(_PREFIX) and text):
            continue
        key = name[len(_PREFIX) :]
        if not key.startswith("//"):  # the key of a credential contains a URL
            key = (key[:1] + key[1:].replace("_", "-")).lower()
        settings[key] = Setting(_expand(text.strip(), environment), text.strip(), name)
    return settings


def parse(text: str, file: str, environment: Mapping[str, str]) -> Settings:
    """Return the settings of a file; the values of ``key[]`` lines are joined with newlines."""
    settings: Settings = {}
    for number, line in enumerate(text.splitlines(), start=1):
        if re.fullmatch(r"\[[^\]]*\]\s*", line):
            break  # npm reads no setting from a section
        name, equals, rest = line.partition("=")
        key = _expand(_unquote(name), environment)
        if not key:
            continue
        written = _unquote(rest) if equals else "true"
        if key.endswith("[]"):
            key = key.removesuffix("[]")
            if key in settings:
                written = f"{settings[key].written}\n{written}"
        settings[key] = Setting(_expand(written, environment), written, f"{file}:{number}")
    return settings


def _unquote(text: str) -> str:
    text = text.strip()
    if len(text) > 1 and text[0] == text[-1] == "'":
        return text[1:-1].strip()
    if len(text) > 1 and text[0] == text[-1] == '"':
        with contextlib.suppress(ValueError):
            return str(json.loads(text)).strip()
        return text
    content = _BEFORE_COMMENT.findall(text)[0]
    return re.sub(r"\\([\\;#])", r"\1", content).strip()


def _expand(text: str, environment: Mapping[str, str]) -> str:
    def replacement(match: re.Match[str]) -> str:
        backslashes, name, is_optional = match.groups()
        kept, is_escaped = divmod(len(backslashes), 2)
        reference = match[0][len(backslashes) :]
        value = reference if is_escaped else environment.get(name, "" if is_optional else reference)
        return "\\" * kept + value

    return _VARIABLE.sub(replacement, text)


def _read(path: Path, warn: Callable[[str], None]) -> Settings:
    try:
        with path.open("rb") as file:
            data = file.read(MAX_FILE_BYTES + 1)
    except (FileNotFoundError, NotADirectoryError):
        return {}
    except OSError as error:
        warn(f"{path}: {error.strerror}; its settings are ignored")
        return {}
    if len(data) > MAX_FILE_BYTES:
        raise PodwireError(f"{path}: larger than {MAX_FILE_BYTES} bytes; is it an .npmrc file?")
    return parse(data.decode("utf-8-sig", errors="replace"), str(path), os.environ)


def _project_directory(start: Path) -> Path:
    """Return the nearest package at or above ``start``, or the root of its workspaces."""
    for package in (start, *start.parents):
        if os.path.isfile(package / "package.json") or os.path.isdir(package / "node_modules"):
            return next((root for root in package.parents if _is_workspace(package, root)), package)
    return start


def _is_workspace(package: Path, root: Path) -> bool:
    try:
        patterns = json.loads((root / "package.json").read_bytes())["workspaces"]
        if isinstance(patterns, dict):
            patterns = patterns["packages"]
        return any(package in root.glob(pattern) for pattern in patterns)
    except (OSError, ValueError, KeyError, TypeError, NotImplementedError):
        return False  # as for npm, a package.json that cannot be read has no workspaces


def _global_file(settings: Settings) -> Path | None:
    if path := path_of(settings, "globalconfig"):
        return path
    prefix = path_of(settings, "prefix") or os.environ.get("PREFIX") or _installation_of("node")
    return None if prefix is None else Path(prefix, "etc", "npmrc")


def _built_in_file() -> Path | None:
    """Return the file in which distributions set the path of the global file."""
    directory = _installation_of("npm")
    return None if directory is None else directory / "npmrc"


def _installation_of(program: str) -> Path | None:
    path = shutil.which(program)
    return None if path is None else Path(path).resolve().parent.parent
