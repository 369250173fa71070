"""Adapts the input's Corefile to the emulated CoreDNS, and keeps as much as possible; pure.

The emulated server itself decides what it lacks: it is built from the Corefile, and the line that
it rejects is removed, until it starts.  Upstream servers do not exist here, so the node's resolver
replaces them.  The result is one file without imports and comments, whose lines keep their numbers
up to the first import.
"""

from __future__ import annotations

import posixpath
import random
import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.go.flags import flag_value
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.userland.dns.core.cluster import ClusterNames, is_address
from podwire.emulator.userland.dns.core.corefile import CorefileError, parse_corefile
from podwire.emulator.userland.dns.core.server import Environment, build_server

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.apps.reach.blueprint.differences import Differences
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.dns.core.corefile import Directive, Line, ServerBlock

KEY: Final = "Corefile"
DIRECTORY: Final = "/etc/coredns"
# Each removed line costs one more build of the server.
MAX_REMOVED_LINES: Final = 100
_RESOLV_CONF: Final = "/etc/resolv.conf"
# The names of the ConfigMap in most distributions, and in OpenShift.
_USUAL_NAMES: Final = ("coredns", "dns-default")
_PLAIN_WORD: Final = re.compile(r'[^\s"`#]\S*')
_REMOVED: Final = "Corefile lines that are left out, because they are invalid or not emulated"
_UPSTREAMS: Final = "Corefile lines that forward to the node's resolver instead of their upstreams"
_NO_FILE: Final = "Corefile lines whose file is in no ConfigMap of the input"
DEFAULT_USED: Final = "Cluster DNS runs with the default Corefile"


class Corefile(NamedTuple):
    """The name and the data of a ConfigMap for DIRECTORY, and the ports that it serves."""

    name: str
    data: dict[str, str]
    ports: tuple[int, ...]


class Source(NamedTuple):
    """The ConfigMap and the path of a Corefile, and the files and variables that CoreDNS sees."""

    name: str
    path: str
    files: Mapping[str, str]
    env: Mapping[str, str]

    def read(self, path: str) -> str:
        """Return a file of the input, never one of the host; raises FileNotFoundError."""
        if path == _RESOLV_CONF:
            return "nameserver 127.0.0.53\n"
        if path not in self.files:
            raise FileNotFoundError(path)
        return self.files[path]

    def listdir(self, directory: str) -> list[str]:
        """Return the names in a directory."""
        prefix = directory.rstrip("/") + "/"
        below = (path.removeprefix(prefix) for path in self.files if path.startswith(prefix))
        return sorted({path.partition("/")[0] for path in below})


def find_source(spec: Object, config_maps: Mapping[str, Object]) -> Source | None:
    """Return the Corefile that a DNS pod mounts, or else the usual one of its namespace."""
    for container in items(spec, "containers"):
        mounted = list(_mounted_files(spec, container, config_maps))
        words = ["coredns", *items(container, "command"), *items(container, "args")]
        wanted = flag_value(words, "conf", f"{DIRECTORY}/{KEY}")
        for name, path, _ in mounted:
            if path == wanted:
                env = {each.get("name"): each.get("value", "") for each in items(container, "env")}
                return Source(name, path, {path: text for _, path, text in mounted}, env)
    for name in _USUAL_NAMES:
        if KEY in (data := _texts(config_maps.get(name))):
            files = {f"{DIRECTORY}/{key}": text for key, text in data.items()}
            return Source(name, f"{DIRECTORY}/{KEY}", files, {})
    return None


def _texts(config_map: Object | None) -> dict[str, str]:
    """Return the data of a ConfigMap, which has not been validated."""
    data = dig(config_map, "data")
    entries = data.items() if isinstance(data, dict) else ()
    return {key: text for key, text in entries if isinstance(text, str)}


def _mounted_files(
    spec: Object, container: Object, config_maps: Mapping[str, Object]
) -> Iterator[tuple[str, str, str]]:
    """Yield the ConfigMap's name, the path and the text of each file that a container mounts."""
    volumes = {volume.get("name"): volume.get("configMap") for volume in items(spec, "volumes")}
    for mount in items(container, "volumeMounts"):
        volume = volumes.get(mount.get("name"))
        name = dig(volume, "name")
        data = _texts(config_maps.get(name))
        for entry in items(volume, "items") or [{"key": key, "path": key} for key in data]:
            relative = posixpath.relpath(f"/{entry.get('path')}", f"/{mount.get('subPath', '')}")
            if entry.get("key") in data and not relative.startswith(".."):
                path = posixpath.join("/", mount.get("mountPath", ""), relative)
                yield name, posixpath.normpath(path), data[entry["key"]]


def adapted(source: Source, own_address: str, differences: Differences) -> Corefile | None:
    """Return a Corefile with which the server starts, or None if that would distort it too much.

    ``own_address`` is the ClusterIP of cluster DNS.
    """
    changes: list[tuple[str, str]] = []
    try:
        blocks = parse_corefile(
            source.files[source.path],
            source.path,
            env=source.env,
            read=source.read,
            listdir=source.listdir,
            log=_discard,
        )
        for block in blocks:
            block.directives = list(_localized(block, own_address, changes))
        _remove_rejected_lines(blocks, source, changes)
    except CorefileError as error:
        # The rest of the message may quote a credential.
        place, separator, _ = str(error).partition(" - Error")
        at = f" at {posixpath.basename(place)}" if separator else ""
        differences.add(DEFAULT_USED, f"ConfigMap {source.name} is invalid or not emulated{at}")
        return None
    for heading, entry in changes:
        differences.add(heading, entry)
    for block in blocks:
        for directive in block.directives:
            paths = {word for word in directive.args if word.startswith("/")}
            if paths - {_RESOLV_CONF, *source.files}:
                differences.add(_NO_FILE, _entry(directive, directive.line))
    ports = tuple(dict.fromkeys(block.port for block in blocks))
    return Corefile(source.name, _data(blocks, source), ports)


def _discard(line: str) -> None:
    """Ignore a line of the server's log."""


def _localized(
    block: ServerBlock, own_address: str, changes: list[tuple[str, str]]
) -> Iterator[Directive]:
    """Yield the directives of a block without the addresses that only the real network has."""
    for directive in block.directives:
        # A server that forwards to itself has a fault, which must stay.
        local = (_RESOLV_CONF, own_address, "127.0.0.1")
        upstreams = [word.removesuffix(":53") for word in directive.args[1:]]
        if directive.name == "bind":
            changes.append((_REMOVED, _entry(directive, directive.line)))
        elif directive.name == "forward" and not all(word in local for word in upstreams):
            zone = block.zones[0] if directive.args[0] == "." else directive.args[0]
            shown = " ".join([zone, *filter(is_address, upstreams[:1])])
            changes.append((_UPSTREAMS, f"{posixpath.basename(directive.line.where)} ({shown})"))
            yield replace(directive, args=(directive.args[0], _RESOLV_CONF))
        else:
            yield directive


def _entry(directive: Directive, line: Line) -> str:
    """Name a line by its place and its keywords; its arguments may be credentials."""
    option = "" if line == directive.line else f" {line.words[0].text}"
    return f"{posixpath.basename(line.where)} ({directive.name}{option})"


def _remove_rejected_lines(
    blocks: Sequence[ServerBlock], source: Source, changes: list[tuple[str, str]]
) -> None:
    """Remove lines until the server starts; raises CorefileError if that does not help."""
    if not blocks:
        raise CorefileError("there is no server block")
    environment = Environment(
        env=source.env,
        read=source.read,
        log=_discard,
        now=lambda: 0.0,
        rng=random.Random(0),
        cluster=ClusterNames(),
        is_synced=lambda: True,
    )
    for _ in range(MAX_REMOVED_LINES):
        try:
            build_server(blocks, environment)
        except CorefileError as error:
            changes.append((_REMOVED, _remove_line(blocks, error)))
        else:
            return
    build_server(blocks, environment)


def _remove_line(blocks: Sequence[ServerBlock], error: CorefileError) -> str:
    """Remove and name the directive or option that has an error; raises it if that is essential."""
    for block in blocks:
        for index, directive in enumerate(block.directives):
            if directive.line == error.line and directive.name != "kubernetes":
                del block.directives[index]
                return _entry(directive, directive.line)
            if error.line is not None and error.line in directive.block:
                others = tuple(line for line in directive.block if line != error.line)
                block.directives[index] = replace(directive, block=others)
                return _entry(directive, error.line)
    raise error


def _data(blocks: Sequence[ServerBlock], source: Source) -> dict[str, str]:
    """Return the text of the Corefile, and the files that its directives name."""
    data: dict[str, str] = {}
    lines: list[str] = []

    def relocated(word: str) -> str:
        if word not in source.files or word == source.path:
            return word
        key = re.sub(r"[^-.\w]", "_", word.removeprefix(f"{DIRECTORY}/"), flags=re.ASCII)
        data[key] = source.files[word]
        return f"{DIRECTORY}/{key}"

    def append(text: str, original: Line) -> None:
        if original.file == source.path:
            lines.extend([""] * (original.number - 1 - len(lines)))
        lines.append(text)

    for block in blocks:
        zones = (f"{zone.rstrip('.') or '.'}:{block.port}" for zone in block.zones)
        lines.append(f"{_joined(zones)} {{")
        for directive in block.directives:
            text = _joined([directive.name, *map(relocated, directive.args)])
            append(f"    {text} {{" if directive.block else f"    {text}", directive.line)
            for line in directive.block:
                append(f"        {_joined(word.text for word in line.words)}", line)
            if directive.block:
                lines.append("    }")
        lines.append("}")
    return data | {KEY: "\n".join(lines) + "\n"}


def _joined(words: Iterable[str]) -> str:
    return " ".join(map(_quoted, words))


def _quoted(word: str) -> str:
    if _PLAIN_WORD.fullmatch(word) and word not in ("{", "}"):
        return word
    escaped = word.replace('"', '\\"')
    return f'"{escaped}"'
