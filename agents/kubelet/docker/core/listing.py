"""The tables of ``docker ps`` and ``docker images`` (docker 1.12 to 17.03)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.kubelet.docker.core.record import SHORT_ID
from podwire.emulator.userland.shell.commands.kubectl.core.tabwriter import TabWriter

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.agents.kubelet.docker.core.record import DockerContainer

_WRITER: Final = TabWriter(20, 1, 3)
_COMMAND_CHARS: Final = 20
# Field of a template → its heading.
PS_HEADINGS: Final = {
    "ID": "CONTAINER ID",
    "Image": "IMAGE",
    "Command": "COMMAND",
    "RunningFor": "CREATED",
    "Status": "STATUS",
    "Ports": "PORTS",
    "Names": "NAMES",
}
IMAGE_HEADINGS: Final = {
    "Repository": "REPOSITORY",
    "Tag": "TAG",
    "ID": "IMAGE ID",
    "CreatedSince": "CREATED",
    "Size": "SIZE",
}
_MINUTE, _HOUR, _DAY = 60, 3600, 86400


class LocalImage(NamedTuple):
    """An image on the node; ``pulled_at`` is in Unix seconds."""

    repository: str
    tag: str
    image_id: str
    size: int
    pulled_at: float


def duration(seconds: float) -> str:
    """``About an hour`` (docker/go-units HumanDuration)."""
    if seconds < 1:
        return "Less than a second"
    if seconds < _MINUTE:
        return f"{int(seconds)} seconds"
    if seconds < 2 * _MINUTE:
        return "About a minute"
    if seconds < _HOUR:
        return f"{int(seconds / _MINUTE)} minutes"
    if seconds < 2 * _HOUR:
        return "About an hour"
    if seconds < 2 * _DAY:
        return f"{int(seconds / _HOUR)} hours"
    for days, limit, unit in ((1, 14, "days"), (7, 90, "weeks"), (30, 730, "months")):
        if seconds < limit * _DAY:
            return f"{int(seconds / _DAY / days)} {unit}"
    return f"{int(seconds / _DAY / 365)} years"


def size_text(size: float) -> str:
    """``187.1 MB`` (docker/go-units HumanSize)."""
    units = ["B", "kB", "MB", "GB"]
    while size >= 1000 and len(units) > 1:
        size /= 1000
        del units[0]
    return f"{size:.4g} {units[0]}"


def status_text(container: DockerContainer, now: float) -> str:
    """``Up 3 hours``, ``Exited (0) 2 minutes ago``."""
    if container.exit_code is None:
        return f"Up {duration(now - container.created_at)}"
    return f"Exited ({container.exit_code}) {duration(now - container.finished_at)} ago"


def ps_fields(container: DockerContainer, now: float, *, truncated: bool) -> dict[str, str]:
    """The fields of a row, which ``--format`` can name."""
    command = " ".join(container.argv)
    return {
        "ID": container.container_id[: SHORT_ID if truncated else None],
        "Image": container.image,
        "Command": f'"{command[: _COMMAND_CHARS if truncated else None]}"',
        "RunningFor": f"{duration(now - container.created_at)} ago",
        "Status": status_text(container, now),
        "Ports": "",
        "Names": container.name,
    }


def image_fields(image: LocalImage, now: float, *, truncated: bool) -> dict[str, str]:
    """The fields of a row of ``docker images``."""
    digest = image.image_id.removeprefix("sha256:")
    return {
        "Repository": image.repository,
        "Tag": image.tag,
        "ID": digest[:SHORT_ID] if truncated else image.image_id,
        "CreatedSince": f"{duration(now - image.pulled_at)} ago",
        "Size": size_text(image.size),
    }


def table(headings: Mapping[str, str], rows: Iterable[Mapping[str, str]]) -> str:
    """A table with all columns."""
    lines = ["\t".join(headings.values())]
    lines += ["\t".join(row[name] for name in headings) for row in rows]
    return align("\n".join(lines) + "\n")


def align(text: str) -> str:
    """Text with tabs between its columns."""
    return _WRITER.align(text)
