"""Reads the user's configuration of registries: ``certs.d``, logins and credential helpers."""

from __future__ import annotations

import asyncio
import os
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.host.oci.core.documents import ImageError
from podwire.emulator.host.oci.core.hosts import (
    certificate_endpoint,
    default_endpoint,
    directory_names,
    parse_hosts,
)
from podwire.emulator.host.oci.core.logins import helper_for, helper_login, logins_for, parse_config
from podwire.emulator.host.oci.notices import warn

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.host.oci.core.hosts import Endpoint
    from podwire.emulator.host.oci.core.logins import Helper, Login

# A helper may wait for the user to unlock a keychain.
HELPER_S: Final = 60.0
# What helpers print for a registry that they have no login for.
NO_CREDENTIALS: Final = "credentials not found"


def read_endpoints(home: Path, host: str) -> list[Endpoint]:
    """Return the servers of a registry; raises ImageError if its configuration is unusable."""
    directories = (home.absolute() / "certs.d" / name for name in directory_names(host))
    directory = next((each for each in directories if os.path.isdir(each)), None)
    if directory is None:
        return [default_endpoint(host)]
    file = directory / "hosts.toml"
    try:
        text = file.read_text("utf-8") if file.exists() else ""
        if not text:
            return [certificate_endpoint(host, os.fspath(directory), os.listdir(directory))]
    except (OSError, UnicodeError) as error:
        raise ImageError(f"{file}: {getattr(error, 'strerror', None) or error}") from None
    found, unknown = parse_hosts(host, text, os.fspath(directory))
    for key in unknown:
        warn(f"{file}: unknown key {key!r} is ignored")
    return found


class Credentials:
    """The logins for one repository; they are read only when a server asks for one."""

    def __init__(self, repository: str, secrets: Sequence[str]) -> None:
        """``secrets`` are the contents of a pod's pull secrets."""
        self._repository = repository
        self._secrets = secrets
        self._own: dict[str, list[Login]] = {}
        self._lock = asyncio.Lock()
        # Why a login may be missing, for the message of a failed pull.
        self.problems: list[str] = []

    async def for_server(self, host: str) -> list[Login]:
        """Return the logins to try at the registry or one of its mirrors, in order."""
        # A pull secret is untrusted input: it never names a program to run.
        configs = [parse_config(each) or {} for each in self._secrets]
        found = [login for each in configs for login in logins_for(self._repository, each)]
        async with self._lock:
            for name in (f"{host}/{self._repository.partition('/')[2]}", self._repository):
                if name not in self._own:
                    self._own[name] = await asyncio.to_thread(self._read_own, name)
                found += self._own[name]
        return [*dict.fromkeys(found)]

    def _read_own(self, repository: str) -> list[Login]:
        found = []
        for config in self._configs():
            helper = helper_for(repository.partition("/")[0], config)
            if helper is not None and (login := self._run_helper(helper)) is not None:
                found.append(login)
            found += logins_for(repository, config)
        return found

    def _configs(self) -> Iterator[dict[str, Any]]:
        for path in _login_files():
            try:
                text = path.read_text("utf-8", "replace")
            except FileNotFoundError, NotADirectoryError:
                continue
            except OSError as error:
                self._note(f"{path}: {error.strerror}")
                continue
            if (config := parse_config(text.strip() or "{}")) is None:
                self._note(f"{path} is not a JSON object: its credentials are ignored")
            else:
                yield config

    def _run_helper(self, helper: Helper) -> Login | None:
        program = f"docker-credential-{helper.name}"
        if "/" in program:
            self._note(f"{helper.name!r} is not the name of a credential helper")
            return None
        try:
            done = subprocess.run(
                [program, "get"],
                input=helper.server,
                capture_output=True,
                text=True,
                errors="replace",
                timeout=HELPER_S,
                check=False,
            )
        except (OSError, ValueError, subprocess.TimeoutExpired) as error:
            self._note(f"{program}: {getattr(error, 'strerror', None) or error}")
            return None
        if done.returncode:
            message = (done.stdout.strip() or done.stderr.strip()).partition("\n")[0]
            if NO_CREDENTIALS not in message:
                self._note(f"{program} failed with exit code {done.returncode}: {message}")
            return None
        if (login := helper_login(done.stdout)) is None:
            self._note(f"{program} did not return credentials")
        return login if login is not None and any(login) else None

    def _note(self, problem: str) -> None:
        if problem not in self.problems:
            self.problems.append(problem)
            warn(problem)


def _login_files() -> list[Path]:
    """Return the files of ``docker login`` and ``podman login``."""
    env, home = os.environ, Path(os.path.expanduser("~"))
    docker = Path(env.get("DOCKER_CONFIG") or home / ".docker", "config.json")
    if file := env.get("REGISTRY_AUTH_FILE"):
        return [docker, Path(file)]
    folders = (env.get("XDG_RUNTIME_DIR"), env.get("XDG_CONFIG_HOME") or home / ".config")
    return [docker, *(Path(each, "containers/auth.json") for each in folders if each)]
