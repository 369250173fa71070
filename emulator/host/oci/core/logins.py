"""Which logins of Docker's and Podman's files, and of pull secrets, apply to an image (pure)."""

from __future__ import annotations

import base64
import fnmatch
import json
from typing import Any, Final, NamedTuple

from podwire.emulator.host.oci.core.references import DEFAULT_REGISTRY, LEGACY_REGISTRY

# The key under which Docker stores its login to Docker Hub.
DOCKER_LOGIN: Final = f"https://{LEGACY_REGISTRY}/v1/"
DOCKER_HOSTS: Final = (LEGACY_REGISTRY, "registry-1.docker.io", "registry.hub.docker.com")
# What a credential helper returns as the user of an identity token.
TOKEN_USER: Final = "<token>"


class Login(NamedTuple):
    """A user and password, a token to exchange (``identity``), or a ready ``bearer`` token."""

    user: str = ""
    password: str = ""
    identity: str = ""
    bearer: str = ""

    @property
    def header(self) -> str:
        """The value of ``Authorization``; empty for an identity token alone."""
        if self.bearer:
            return f"Bearer {self.bearer}"
        text = f"{self.user}:{self.password}".encode(errors="surrogateescape")
        return f"Basic {base64.b64encode(text).decode()}" if self.user or self.password else ""


class Helper(NamedTuple):
    """A credential helper's name, and the server to ask it about."""

    name: str
    server: str


def parse_config(text: str) -> dict[str, Any] | None:
    """Parse a file of logins; returns None if it is malformed."""
    try:
        document = json.loads(text)
    except ValueError, RecursionError:
        return None
    return document if isinstance(document, dict) else None


def logins_for(repository: str, config: dict[str, Any]) -> list[Login]:
    """Return the logins for a repository, the most specific first.

    Keys are read as by the kubelet: a scheme and ``/v1/`` or ``/v2/`` do not count, a label of the
    host may be a pattern, and a path limits the login to the repositories below it.
    """
    entries = config.get("auths", config)  # the old .dockercfg has no "auths"
    if not isinstance(entries, dict):
        return []
    found = (_login(entries[key]) for key in _matching(repository, entries))
    return [each for each in found if each is not None]


def helper_for(host: str, config: dict[str, Any]) -> Helper | None:
    """Return the credential helper that a file names for a registry."""
    server = DOCKER_LOGIN if host == DEFAULT_REGISTRY else host
    helpers, entries = config.get("credHelpers"), config.get("auths")
    name = config.get("credsStore")
    if isinstance(helpers, dict) and (keys := _matching(host, helpers)):
        name = helpers[keys[0]]
    elif isinstance(entries, dict) and server not in entries:
        # 'docker login' leaves an empty entry under the key that it gave to the helper.
        server = next((key for key in _matching(host, entries) if "*" not in key), server)
    return Helper(name, server) if name and isinstance(name, str) else None


def helper_login(output: str) -> Login | None:
    """Read the output of a credential helper; returns None if it is malformed."""
    document = parse_config(output) or {}
    user, secret = document.get("Username", ""), document.get("Secret")
    if not isinstance(user, str) or not isinstance(secret, str):
        return None
    return Login(identity=secret) if user == TOKEN_USER else Login(user, secret)


def _split(key: str) -> tuple[str, str]:
    host, _, path = key.removeprefix("https://").removeprefix("http://").partition("/")
    first, _, rest = path.partition("/")
    host = host.lower()
    path = rest if first in ("v1", "v2") else path
    return DEFAULT_REGISTRY if host in DOCKER_HOSTS else host, path.strip("/")


def _matching(repository: str, entries: dict[str, Any]) -> list[str]:
    name, _, path = repository.partition("/")
    host = _split(name)[0]
    found = []
    for key in entries:
        pattern, prefix = _split(key)
        if _is_host(pattern, host) and (not prefix or f"{path}/".startswith(f"{prefix}/")):
            found.append((-len(prefix), pattern != host, key))
    return [key for _, _, key in sorted(found)]


def _is_host(pattern: str, host: str) -> bool:
    if pattern == host:
        return True
    (wanted, _, wanted_port), (name, _, port) = pattern.partition(":"), host.partition(":")
    patterns, labels = wanted.split("."), name.split(".")
    if wanted_port != port or len(patterns) != len(labels):
        return False
    return all(map(fnmatch.fnmatchcase, labels, patterns, strict=False))


def _login(entry: object) -> Login | None:
    if not isinstance(entry, dict):
        return None
    names = ("auth", "username", "password", "identitytoken", "registrytoken")
    auth, *fields = (each if isinstance(each := entry.get(name), str) else "" for name in names)
    login = Login(*fields)
    if auth:
        try:
            decoded = base64.b64decode(f"{auth.strip()}==").decode(errors="surrogateescape")
        except ValueError:
            return None
        user, colon, password = decoded.partition(":")
        if not colon:
            return None
        login = login._replace(user=user, password=password.strip("\0"))
    return login if any(login) else None
