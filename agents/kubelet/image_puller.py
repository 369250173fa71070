"""Pulls the image of a container, with the kubelet's events, states and backoffs."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any

from podwire.agents.kubelet import stand_ins
from podwire.agents.kubelet.core import texts
from podwire.agents.kubelet.replaced_images import replaced_image
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.program_annotations import outside_program
from podwire.emulator.host.oci.core.references import (
    AUTO_STAND_IN,
    Reference,
    familiar_repository,
    full_name,
)
from podwire.emulator.userland.workloads.registry import ImageNotFoundError, PullError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine

    from podwire.agents.kubelet.core.record import ContainerRecord
    from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec
    from podwire.agents.kubelet.node_runtime import NodeRuntime
    from podwire.emulator.userland.workloads.image import PulledImage


async def pull_image(
    node: NodeRuntime,
    pod: PodSpec,
    spec: ContainerSpec,
    state: ContainerRecord,
    record_event: Callable[[str, str, str, ContainerSpec | None], None],
    while_wanted: Callable[[Coroutine[Any, Any, PulledImage]], Awaitable[PulledImage | None]],
) -> PulledImage | None:
    """Return the image; None if there is none, with the reason in ``state``.

    ``record_event`` writes an event, ``while_wanted`` cancels a pull when its pod is deleted.
    """
    events, now = node.config.behavior.events, node.role.clock.time

    def use_stand_in(cause: str) -> PulledImage:
        """Return a stand-in without caching it, so that the next start retries the real image."""
        image, text = stand_ins.replacement(node, pod, spec, cause)
        record_event("Warning", stand_ins.REASON, text, spec)
        return image

    def for_container(image: PulledImage) -> PulledImage:
        if name == full_name(AUTO_STAND_IN):
            return stand_ins.with_pod_ports(node, pod, spec, image)
        return image

    if node.config.system_image is not None and (own := node.config.system_image(pod, spec)):
        record_event("Normal", "Pulled", texts.already_present(spec.image), spec)
        return own
    if (program := outside_program(pod.obj, spec.name)) is not None and program.rule:
        with contextlib.suppress(UsageError):  # the pull below reports an invalid name
            replaced = replaced_image(spec)
            record_event("Normal", "Pulled", texts.already_present(spec.image), spec)
            return replaced
    name = full_name(spec.image)
    present = _present_image(node, name)
    if spec.pull_policy == "Never" and present is None:
        text = f'Container image "{spec.image}" is not present with pull policy of Never'
        if node.config.has_stand_ins:
            with contextlib.suppress(UsageError):  # an invalid name gets no stand-in
                return use_stand_in(text)
        state.sync_failed("ErrImageNeverPull", text, now(), node.role.rng.random())
        record_event("Warning", "ErrImageNeverPull", text, spec)
        return None
    if present is not None and spec.pull_policy != "Always":
        record_event("Normal", "Pulled", texts.already_present(spec.image), spec)
        return for_container(present)
    began = node.role.clock.monotonic()
    try:
        Reference.parse(spec.image)
        record_event("Normal", "Pulling", events.pulling.format(image=spec.image), spec)
        if node.registry.pulls:
            logins, missing = await node.content.logins(pod)
            if missing:
                text = texts.no_pull_secrets(missing)
                record_event("Warning", "FailedToRetrieveImagePullSecret", text, None)
            pulled = await while_wanted(node.registry.pull(spec.image, logins))
        else:
            pulled = node.registry.resolve(spec.image)
    except UsageError as error:
        state.sync_failed("InvalidImageName", str(error), now(), node.role.rng.random())
        record_event("Warning", "InspectFailed", str(error), spec)
        return None
    except PullError as error:
        if node.config.has_stand_ins:
            return use_stand_in(error.summary)
        code = "NotFound" if isinstance(error, ImageNotFoundError) else "Unknown"
        cause = f"rpc error: code = {code} desc = {error}"
        text = texts.pull_failed(spec.image, f"rpc error: code = {code} desc = {error.summary}")
        record_event("Warning", "Failed", f"{error.remedy} {text}".lstrip(), spec)
        record_event("Warning", "Failed", "Error: ErrImagePull", spec)
        state.pull_failed(cause, now())
        return None
    if pulled is None:
        return None
    node.images[name] = pulled
    took, size = node.role.clock.monotonic() - began, pulled.image.size_bytes
    record_event("Normal", "Pulled", texts.pulled(events.pulled, spec.image, took, size), spec)
    return for_container(pulled)


def _present_image(node: NodeRuntime, name: str) -> PulledImage | None:
    """Return the image that a node has under a full name, and update the node's list."""
    present = node.images.get(name)
    if present is None and name in map(full_name, node.config.images):
        with contextlib.suppress(UsageError, ImageNotFoundError):  # the pull below reports it
            present = node.registry.resolve(name)
    present = node.registry.present(name, present)
    if present is None:
        node.images.pop(name, None)
    else:
        node.images[name] = present
    return present


def image_id(node: NodeRuntime, pulled: PulledImage) -> str:
    """``imageID`` of the container's status."""
    if node.config.runtime == "docker":
        repository = familiar_repository(pulled.reference.repository)
        return f"docker-pullable://{repository}@{pulled.image_id}"
    return pulled.repo_digest
