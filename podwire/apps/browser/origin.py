"""Describes the cluster that a session begins with, and the software that runs it.

A session of 0.7.0 or earlier keeps the settings that it had, so that its commands still work.
It lacks ``is_enforcing``, and so has no checks of file permissions, no ``networkPolicies`` added to
its network, and no RBAC in built-in lessons.
"""

from __future__ import annotations

import json
import sys
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.pod_network.added_policies import without_added_policies
from podwire.apps.browser.core.input_log import Origin, hash_of_lesson
from podwire.apps.learn import catalog, text
from podwire.apps.learn.lesson import parse
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.version import VERSION

if TYPE_CHECKING:
    from podwire.apps.learn.lesson import Lesson
    from podwire.cluster.spec.cluster_file import ClusterSpec

PLAYGROUND: Final = {"nodes": 3}
# Up to so many nodes, 0.7.0 and earlier emulated control traffic from the start.
_MAX_NODES_WITHOUT_SHORTCUT: Final = 5


def current_origin(*, lesson: str = "", source: str = "", network: str = "", seed: int) -> Origin:
    """Return the origin of a lesson with the text ``source``, or of a network's playground."""
    return Origin(
        lesson=lesson,
        lesson_hash=hash_of_lesson(source) if lesson else "",
        network=network,
        system_pods=not lesson,
        is_enforcing=True,
        seed=seed,
        podwire=VERSION,
        python=f"{sys.version_info.major}.{sys.version_info.minor}",
    )


def lesson_of(origin: Origin, source: str) -> Lesson:
    """Parse the current text of a session's lesson; raises UsageError."""
    lesson = parse(source, origin.lesson)
    has_changed = origin.lesson_hash != hash_of_lesson(source)
    if not origin.is_enforcing and has_changed and origin.lesson in catalog.BUILT_IN:
        # No built-in lesson had RBAC.  A teacher's lesson of the same name has kept its text.
        return replace(lesson, cluster=json.dumps({**json.loads(lesson.cluster), "rbac": False}))
    return lesson


def cluster_of(origin: Origin, lesson: Lesson | None) -> ClusterSpec:
    """Return the cluster of a session; ``lesson`` is from ``lesson_of``."""
    if lesson:
        spec = load_spec(lesson.cluster, name=text.DEFAULT_CLUSTER)
    else:
        fields = {**PLAYGROUND, "systemPods": origin.system_pods}
        spec = load_spec(json.dumps(fields), network=origin.network)
    if origin.is_enforcing:
        return spec
    return replace(
        spec,
        network=without_added_policies(spec.network),
        emulates_control=len(spec.nodes) <= _MAX_NODES_WITHOUT_SHORTCUT,
    )
