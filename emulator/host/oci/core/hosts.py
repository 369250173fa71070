"""Which servers have a registry's images, according to containerd's ``hosts.toml`` (pure)."""

from __future__ import annotations

import posixpath
import tomllib
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from urllib.parse import urlsplit

from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.base.http_urls import with_scheme
from podwire.emulator.host.oci.core.documents import ImageError
from podwire.emulator.host.oci.core.references import DEFAULT_REGISTRY
from podwire.emulator.host.oci.core.registries import url_origin
from podwire.emulator.net import addr

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

# Docker Hub's names and its API have different hosts.
DOCKER_API: Final = "registry-1.docker.io"
CONNECT_S: Final = 15.0
CAPABILITIES: Final = frozenset(("pull", "resolve", "push", "referrers"))
_KEYS: Final = {
    "capabilities": list,
    "ca": str | list,
    "client": str | list,
    "skip_verify": bool,
    "header": dict,
    "override_path": bool,
    "dial_timeout": str,
}


class Endpoint(NamedTuple):
    """A server that has a registry's images; ``url`` is the root of its API.

    ``ca`` are files of certificate authorities, ``client`` pairs of certificate and key files.
    ``may_be_tls`` marks a registry on loopback whose scheme is not configured.
    """

    url: str
    ca: tuple[str, ...] = ()
    client: tuple[tuple[str, str], ...] = ()
    verify: bool = True
    capabilities: frozenset[str] = CAPABILITIES
    headers: tuple[tuple[str, str], ...] = ()
    connect_s: float = CONNECT_S
    may_be_tls: bool = False

    @property
    def host(self) -> str:
        """The host and port, as the name of a registry."""
        host = urlsplit(self.url).netloc
        return DEFAULT_REGISTRY if host == DOCKER_API else host


def is_loopback(hostname: str) -> bool:
    """Return whether a host, without port or brackets, is the host."""
    ip = addr.address_or_none(hostname)
    return hostname == "localhost" if ip is None else addr.is_loopback(addr.unmapped(ip))


def directory_names(host: str) -> list[str]:
    """Return the directories of ``certs.d`` that may configure a registry, in their order."""
    name, colon, port = host.rpartition(":")
    return [*([f"{name}_{port}_"] if colon else []), host, "_default"]


def default_endpoint(host: str) -> Endpoint:
    """Return the server of a registry without any configuration."""
    if is_loopback(url_origin(f"http://{host}")[1]) and not host.endswith(":443"):
        return Endpoint(f"http://{host}/v2", may_be_tls=True)
    return Endpoint(f"https://{DOCKER_API if host == DEFAULT_REGISTRY else host}/v2")


def certificate_endpoint(host: str, directory: str, files: Iterable[str]) -> Endpoint:
    """Configure a registry from Docker's layout: ``*.crt``, and ``*.cert`` with ``*.key``."""
    paths = sorted(posixpath.join(directory, each) for each in files)
    keys = {each: f"{each.removesuffix('.cert')}.key" for each in paths if each.endswith(".cert")}
    return default_endpoint(host)._replace(
        ca=tuple(each for each in paths if each.endswith(".crt")),
        client=tuple((cert, key if key in paths else cert) for cert, key in keys.items()),
    )


def parse_hosts(host: str, text: str, directory: str) -> tuple[list[Endpoint], list[str]]:
    """Return the servers to ask, in order, and the keys that containerd would ignore.

    Raises ImageError with what is wrong in the file.
    """
    try:
        document = tomllib.loads(text)
        mirrors, server = document.pop("host", {}), document.pop("server", "")
        if not isinstance(mirrors, dict) or not isinstance(server, str):
            raise ImageError('expected server = "URL" and tables [host."URL"]')
        sections = [*mirrors.items(), (server, document)]
        found = [_endpoint(host, url, section, directory) for url, section in sections]
    except (ValueError, ImageError) as error:
        raise ImageError(f"{directory}/hosts.toml: {error}") from None
    return found, sorted({key for _, section in sections for key in section} - _KEYS.keys())


def _endpoint(host: str, url: str, section: object, directory: str) -> Endpoint:
    if not isinstance(section, dict):
        raise ImageError(f"host.{url!r} is not a table")
    for key, kind in _KEYS.items():
        if key in section and not isinstance(section[key], kind):
            raise ImageError(f"{key} has an invalid type: {type(section[key]).__name__}")
    listed = {each.lower() for each in _strings(section.get("capabilities", []), "capabilities")}
    if unknown := sorted(listed - CAPABILITIES):
        raise ImageError(f"unknown capability {unknown[0]!r}: expected pull, resolve or push")
    connect_s = parse_duration_s(section.get("dial_timeout") or "0s")
    if connect_s is None or connect_s < 0:
        raise ImageError(f"dial_timeout is not a duration such as 1s: {section['dial_timeout']!r}")
    base = Endpoint(_api_root(url, section)) if url else default_endpoint(host)
    return base._replace(
        ca=tuple(posixpath.join(directory, each) for each in _strings(section.get("ca", []), "ca")),
        client=_clients(section.get("client", []), directory),
        verify=not section.get("skip_verify", False),
        capabilities=frozenset(listed) or CAPABILITIES,
        headers=tuple(
            (name, each)
            for name, value in section.get("header", {}).items()
            for each in _strings(value, f"header {name!r}")
        ),
        connect_s=connect_s or CONNECT_S,
    )


def _api_root(url: str, section: Mapping[str, Any]) -> str:
    full = with_scheme(url, "https")
    url_origin(full)
    parts = urlsplit(full)
    path = posixpath.normpath(f"/{parts.path.lstrip('/')}").rstrip("/")
    if not path.endswith("/v2") and not section.get("override_path"):
        path += "/v2"
    if "@" in parts.netloc:
        raise ImageError("a URL must not contain credentials: use 'docker login' or a header")
    return f"{parts.scheme}://{parts.netloc}{path}"


def _strings(value: object, what: str) -> list[str]:
    found = value if isinstance(value, list) else [value]
    if not all(isinstance(each, str) for each in found):
        raise ImageError(f"{what} is neither a string nor a list of strings")
    return [str(each) for each in found if each]


def _clients(value: object, directory: str) -> tuple[tuple[str, str], ...]:
    found = []
    for each in value if isinstance(value, list) else [value]:
        files = [posixpath.join(directory, name) for name in _strings(each, "client")]
        if not 1 <= len(files) <= 2:
            raise ImageError("client must list files, or pairs of a certificate and its key")
        found.append((files[0], files[-1]))
    return tuple(found)
