"""Docker's view of one container, with the name that the kubelet assigns."""

from __future__ import annotations

import json
import zlib
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

PAUSE_COMMAND: Final = ("/pause",)
# The name of a sandbox's container.
POD: Final = "POD"
SHORT_ID: Final = 12


class DockerContainer(NamedTuple):
    """Times are Unix seconds.  ``exit_code`` is None while it runs; ``pid`` is 0 afterwards.

    ``network`` is the HostConfig's NetworkMode.
    """

    container_id: str
    name: str
    image: str
    image_id: str
    argv: tuple[str, ...]
    created_at: float
    pid: int = 0
    exit_code: int | None = None
    finished_at: float = 0.0
    env: tuple[str, ...] = ()
    hostname: str = ""
    labels: Mapping[str, str] = {}
    network: str = ""
    working_dir: str = ""


def docker_name(
    container: str,
    spec: Any,
    pod: str,
    namespace: str,
    uid: str,
    attempt: int,
    run: str,
    *,
    hashed: bool,
) -> str:
    """The kubelet's name for a container; ``run`` distinguishes its runs.

    A ``hashed`` name has a hash of the container's ``spec`` instead of the number of the attempt.
    """
    if not hashed:
        return f"k8s_{container}_{pod}_{namespace}_{uid}_{attempt}"
    canonical = json.dumps(spec, sort_keys=True, separators=(",", ":")).encode()
    hash_, random = zlib.adler32(canonical), zlib.crc32(run.encode())
    return f"k8s_{container}.{hash_:x}_{pod}_{namespace}_{uid}_{random:08x}"


def find(containers: Iterable[DockerContainer], word: str) -> DockerContainer | str | None:
    """The container with this name or beginning of an ID; an error text if several have it."""
    known = list(containers)
    for each in known:
        if word in (each.container_id, each.name, f"/{each.name}"):
            return each
    found = [each for each in known if word and each.container_id.startswith(word)]
    if len(found) > 1:
        return f"multiple IDs found with provided prefix: {word}"
    return found[0] if found else None


def newest_first(containers: Iterable[DockerContainer]) -> Sequence[DockerContainer]:
    """In the order of ``docker ps``."""
    return sorted(containers, key=lambda each: each.created_at, reverse=True)
