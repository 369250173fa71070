"""The field ``images`` of the cluster file."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.cluster.spec.node_fields import read_host_paths

if TYPE_CHECKING:
    from podwire.emulator.spec.fields import Fields

BUILT_IN: Final = "built-in"
IMAGE_SOURCES: Final = (BUILT_IN, "local", "registry", "kind")
STAND_IN: Final = "stand-in"


class ImageSettings(NamedTuple):
    """The fields ``image_source``, ``host_paths`` and ``has_stand_ins`` of ``ClusterSpec``."""

    source: str
    host_paths: tuple[str, ...]
    has_stand_ins: bool


def read_image_settings(fields: Fields) -> ImageSettings:
    """Read ``images`` of the cluster file; raises UsageError."""
    source = fields.choice("source", BUILT_IN, IMAGE_SOURCES)
    host_paths = read_host_paths(fields)
    unknown = fields.choice("unknown", "fail", ("fail", STAND_IN))
    fields.refuse_unknown()
    return ImageSettings("" if source == BUILT_IN else source, host_paths, unknown == STAND_IN)
