"""Decides in which containers a test's programs replace an image (pure).

A kubelet must know that before it pulls the image, also after a reboot or as a new node.  So the
test stores its rules in a ConfigMap, and the API server writes the result into the annotations of
each pod that is created or updated.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.program_annotations import RUN_PREFIX, SERVED_PREFIX
from podwire.emulator.host.oci.core.references import Reference

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

RULES_NAMESPACE: Final = "kube-system"
RULES_NAME: Final = "podwire-image-programs"
# The open blocks of one cluster; each write of a pod is compared with all of them.
MAX_RULES: Final = 100
# What a Deployment appends to its name for a ReplicaSet, and a CronJob for a Job.
_REVISION_LABEL: Final = "pod-template-hash"
_SCHEDULED_MINUTE: Final = re.compile(r"-\d{8,}$")


class ImageRule(NamedTuple):
    """Selects containers; each empty field matches all."""

    # Unique among all rules that a cluster has had, so that a later block restarts the container.
    name: str
    is_host_program: bool
    # The end of the repository, without a registry, and optionally a tag or digest.
    image: str
    # ``CONTAINER`` or ``WORKLOAD/CONTAINER``.
    container: str = ""
    namespace: str = ""

    def selects(self, pod: Mapping[str, Any], container: Mapping[str, Any]) -> bool:
        """Return whether the rule applies to a container of a pod."""
        names = ("", container["name"], f"{workload_of(pod)}/{container['name']}")
        in_namespace = self.namespace in ("", pod["metadata"].get("namespace"))
        return in_namespace and self.container in names and self._names(container.get("image", ""))

    def _names(self, image: str) -> bool:
        """Return whether an image has the rule's repository suffix, and its version if any."""
        try:
            wanted, found = Reference.parse(self.image), Reference.parse(image)
        except UsageError:
            return False
        has_version = _version_of(self.image) != ""
        return (
            f"/{_path_of(found)}".endswith(f"/{_path_of(wanted)}")
            and (not has_version or wanted.tag in ("", found.tag))
            and wanted.digest in ("", found.digest)
        )

    @property
    def precedence(self) -> tuple[int, ...]:
        """A sort key by which the most specific of the rules for a container is the largest."""
        return (
            "/" in self.container,
            bool(self.container),
            bool(_version_of(self.image)),
            self.image.count("/"),
            bool(self.namespace),
        )

    @property
    def selection(self) -> tuple[str, ...]:
        """Equal for two rules that select the same containers."""
        path = _path_of(Reference.parse(self.image))
        return path, _version_of(self.image), self.container, self.namespace


def _path_of(reference: Reference) -> str:
    return reference.repository.partition("/")[2].removeprefix("library/")


def _version_of(image: str) -> str:
    """Return the tag and digest as written; ``Reference`` would add ``latest``."""
    last = image.rpartition("/")[2]
    return last.removeprefix(re.split("[:@]", last)[0])


def containers_of(pod: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the init containers and containers of a pod."""
    return [*(pod["spec"].get("initContainers") or ()), *pod["spec"]["containers"]]


def workload_of(pod: Mapping[str, Any]) -> str:
    """Return the name of the manifest that a pod comes from, such as that of its Deployment."""
    metadata = pod["metadata"]
    for owner in metadata.get("ownerReferences") or ():
        if owner.get("controller"):
            if owner["kind"] == "Job":
                return _SCHEDULED_MINUTE.sub("", owner["name"])
            revision = (metadata.get("labels") or {}).get(_REVISION_LABEL)
            return str(owner["name"]).removesuffix(f"-{revision}")
    return str(metadata.get("name") or "")


def encode_rules(rules: Iterable[ImageRule]) -> dict[str, str]:
    """Return the data of the ConfigMap."""
    return {rule.name: json.dumps(rule._asdict()) for rule in rules}


def decode_rules(data: Mapping[str, str]) -> list[ImageRule]:
    """Undo ``encode_rules``; raises UsageError if somebody has edited the ConfigMap."""
    try:
        rules = [ImageRule(**json.loads(text)) for text in data.values()]
    except (ValueError, TypeError) as error:
        raise UsageError(
            f"configmap/{RULES_NAME} in {RULES_NAMESPACE} is invalid ({error}); delete it"
        ) from None
    return rules[:MAX_RULES]


def with_rules(pod: Mapping[str, Any], rules: Sequence[ImageRule]) -> dict[str, Any] | None:
    """Return a pod with the annotations that the rules call for, or None if it has them."""
    before = pod["metadata"].get("annotations") or {}
    prefixes = SERVED_PREFIX, RUN_PREFIX
    after = {key: value for key, value in before.items() if not key.startswith(prefixes)}
    for container in containers_of(pod):
        if matching := [rule for rule in rules if rule.selects(pod, container)]:
            rule = max(matching, key=lambda each: each.precedence)
            prefix = RUN_PREFIX if rule.is_host_program else SERVED_PREFIX
            after[prefix + container["name"]] = rule.name
    if after == before:
        return None
    return {**pod, "metadata": {**pod["metadata"], "annotations": after}}
