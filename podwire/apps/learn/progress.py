"""The learner's progress, kept in the cluster's directory.

The file also marks the cluster as a lesson's: ``podwire learn`` changes no cluster without it.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field

from podwire.cluster.state.contents import LESSON
from podwire.cluster.state.home import cluster_directory
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.replace_file import replace_file


@dataclass
class Progress:
    """A lesson that was started."""

    # The lesson's name or path as it was given, and its text at that time.
    name: str
    source: str
    is_prepared: bool = False
    hints_shown: int = 0
    is_solved: bool = False
    # The kind and name of each object that the learner was given, by its UID.
    objects: dict[str, str] = field(default_factory=dict)
    # The number of completed steps of a walk-through; the hints are those of the next one.
    step: int = 0
    # See ``Exercise.fault_places``.
    places: list[str] = field(default_factory=list)

    def save(self, cluster: str) -> None:
        """Store it in the directory of ``cluster``."""
        replace_file(cluster_directory(cluster) / LESSON, json.dumps(asdict(self)).encode())


def load(cluster: str) -> Progress | None:
    """The progress in a cluster; None if there is no such cluster, or it is not a lesson's."""
    path = cluster_directory(cluster) / LESSON
    try:
        return Progress(**json.loads(path.read_bytes()))
    except FileNotFoundError, NotADirectoryError:
        return None
    except (OSError, ValueError, TypeError) as error:
        raise UsageError(
            f"{path}: {error}; remove the cluster with 'podwire down --name {cluster}'"
        ) from None
