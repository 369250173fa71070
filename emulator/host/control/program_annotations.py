"""The annotations of pods whose programs run on the host."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping

# The first container of a pod with this annotation is ready only while its program's owner says so.
OUTSIDE_PROGRAM: Final = "podwire.dev/outside-program"
# The annotation of a pod whose first container is a host program.  Its value is the port on which
# the program must listen to be ready, or "".
HOST_PROGRAM: Final = "podwire.dev/host-program"
# The keys of these annotations end with the name of a container in which a test's program replaces
# the image.  The value names the rule that has selected the container; see ``image_rules.py``.
SERVED_PREFIX: Final = "serve.podwire.dev/"
RUN_PREFIX: Final = "run.podwire.dev/"


class OutsideProgram(NamedTuple):
    """A container's program that does not come from its image.

    With a ``rule``, the pod is the user's own, and its manifest decides on readiness and restarts.
    Without one, the pod was made for the program, which decides on both.
    """

    is_host_program: bool
    rule: str = ""


def outside_program(pod: Mapping[str, Any], container: str) -> OutsideProgram | None:
    """Return what runs in a container in place of its image's program, if anything."""
    annotations = pod["metadata"].get("annotations") or {}
    for prefix in (SERVED_PREFIX, RUN_PREFIX):
        if rule := annotations.get(prefix + container):
            return OutsideProgram(prefix == RUN_PREFIX, rule)
    if container != pod["spec"]["containers"][0]["name"]:
        return None
    if HOST_PROGRAM in annotations:
        return OutsideProgram(is_host_program=True)
    if annotations.get(OUTSIDE_PROGRAM) == "true":
        return OutsideProgram(is_host_program=False)
    return None
