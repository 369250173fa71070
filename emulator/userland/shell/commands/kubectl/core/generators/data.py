"""Generates ConfigMaps and Secrets."""

from __future__ import annotations

import base64
import json
import posixpath
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.apimachinery import names
from podwire.emulator.userland.shell.commands.kubectl.core.generators.common import (
    Generator,
    new_object,
    non_empty,
    parse_pairs,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.arguments import Arguments
    from podwire.emulator.userland.shell.commands.kubectl.core.generators.common import Request

_SOURCES: Final = dict.fromkeys(("from-literal", "from-file", "from-env-file"), Option())
_SOURCES_USAGE: Final = "[--from-literal=KEY=VALUE] [--from-file=[KEY=]PATH] [--from-env-file=PATH]"


def _data(request: Request, owner: str) -> dict[str, bytes]:
    """Return the values of all sources; ``owner`` names the object's field in errors."""
    args = request.args
    if args.text("from-env-file") and (args.text("from-file") or args.text("from-literal")):
        raise UsageError("from-env-file cannot be combined with from-file or from-literal")
    data: dict[str, bytes] = {}
    for key, value in (*_files(request), *_literals(args), *_variables(request)):
        if problems := names.config_key(key):
            raise UsageError(f'"{key}" is not a valid key name: {",".join(problems)}')
        if key in data:
            raise UsageError(
                f'cannot add key "{key}", another key by that name already exists{owner}'
            )
        data[key] = value
    return data


def _literals(args: Arguments) -> Iterator[tuple[str, bytes]]:
    for text in args.options.get("from-literal", ()):
        ((key, value),) = parse_pairs(
            [text], "invalid literal source {}, expected key=value"
        ).items()
        yield key, value.encode("utf-8", "surrogateescape")


def _files(request: Request) -> Iterator[tuple[str, bytes]]:
    for text in request.args.all("from-file"):
        key, _, path = text.rpartition("=")
        files = request.list_files(path)
        if files is None:
            yield key or posixpath.basename(path), request.read_file(path)
        elif key:
            raise UsageError("cannot give a key name for a directory path")
        else:
            yield from ((name, request.read_file(posixpath.join(path, name))) for name in files)


def _variables(request: Request) -> Iterator[tuple[str, bytes]]:
    for path in request.args.all("from-env-file"):
        for line in request.read_file(path).removeprefix(b"\xef\xbb\xbf").splitlines():
            key, equals, value = line.lstrip().partition(b"=")
            if key.startswith(b"#") or not line.strip():
                continue
            name = key.decode("utf-8", "replace")
            if not equals:
                raise UsageError(
                    f'{path}: reading "{name}" from the environment is not emulated; '
                    f"write {name}=VALUE"
                )
            yield name, value


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _config_map(request: Request) -> Object:
    texts, binaries = {}, {}
    for key, value in _data(request, f' in Data for ConfigMap "{request.name}"').items():
        try:
            texts[key] = value.decode()
        except UnicodeDecodeError:
            binaries[key] = _base64(value)
    return new_object("v1", "ConfigMap", request.name, **non_empty(data=texts, binaryData=binaries))


def _secret(name: str, type_: str, data: Mapping[str, bytes]) -> Object:
    encoded = {key: _base64(value) for key, value in data.items()}
    return new_object("v1", "Secret", name, **non_empty(data=encoded, type=type_))


def _generic_secret(request: Request) -> Object:
    return _secret(request.name, request.args.text("type"), _data(request, ""))


def _tls_secret(request: Request) -> Object:
    """Check that the files have the PEM blocks, but not that the key fits the certificate."""
    args = request.args
    if not args.text("cert") or not args.text("key"):
        raise UsageError("key and cert must be specified")
    certificate, key = request.read_file(args.text("cert")), request.read_file(args.text("key"))
    if b"-----BEGIN CERTIFICATE-----" not in certificate:
        raise UsageError("tls: failed to find any PEM data in certificate input")
    if b"PRIVATE KEY-----" not in key:
        raise UsageError("tls: failed to find any PEM data in key input")
    return _secret(request.name, "kubernetes.io/tls", {"tls.crt": certificate, "tls.key": key})


def _registry_secret(request: Request) -> Object:
    args = request.args
    user, password = args.text("docker-username"), args.text("docker-password")
    if not user or not password:
        raise UsageError("--docker-username and --docker-password are required")
    login = non_empty(
        username=user,
        password=password,
        email=args.text("docker-email"),
        auth=_base64(f"{user}:{password}".encode("utf-8", "surrogateescape")),
    )
    server = args.text("docker-server", "https://index.docker.io/v1/")
    config = json.dumps({"auths": {server: login}}, separators=(",", ":")).encode()
    return _secret(request.name, "kubernetes.io/dockerconfigjson", {".dockerconfigjson": config})


CONFIG_MAP: Final = Generator(_config_map, _SOURCES, _SOURCES_USAGE)
SECRETS: Final[Mapping[str, Generator]] = {
    "docker-registry": Generator(
        _registry_secret,
        dict.fromkeys(
            ("docker-server", "docker-username", "docker-password", "docker-email"), Option()
        ),
        "--docker-username=USER --docker-password=PASSWORD [--docker-server=SERVER]",
    ),
    "generic": Generator(_generic_secret, {**_SOURCES, "type": Option()}, _SOURCES_USAGE),
    "tls": Generator(_tls_secret, {"cert": Option(), "key": Option()}, "--cert=PATH --key=PATH"),
}
