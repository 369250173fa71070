"""The open ``image=`` blocks of a cluster, and the ConfigMap that has their rules."""

from __future__ import annotations

import contextlib
import itertools
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.image_rules import (
    MAX_RULES,
    RULES_NAME,
    RULES_NAMESPACE,
    ImageRule,
    containers_of,
    encode_rules,
    with_rules,
)
from podwire.emulator.host.oci.core.references import Reference
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import uid_of
from podwire.emulator.kube.client.resource import CONFIGMAPS, PODS
from podwire.testing.conditions import is_ready
from podwire.testing.serving.images.block import ImageBlock
from podwire.testing.serving.images.pods import rule_of

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.backends.machines import Machines


class ImageBlocks:
    """Opens and closes the blocks of one cluster."""

    def __init__(self) -> None:
        self.open: dict[str, ImageBlock] = {}
        self._numbers = itertools.count()
        # The UIDs of the pods that were ready when a block began, so that their own images work.
        self._were_ready: set[str] = set()

    def create(
        self, machines: Machines, method: str, image: str, container: str, namespace: str
    ) -> ImageBlock:
        """Return a new block; raises UsageError for invalid arguments."""
        for argument, text in {"image": image, "container": container}.items():
            if not isinstance(text, str):
                raise UsageError(f"{method}: {argument} must be a string, got {text!r}")
        try:
            Reference.parse(image)
        except UsageError:
            raise UsageError(
                f"{method}: {image!r} is no image name, such as 'shop' or 'acme/shop:v2'"
            ) from None
        if "kubernetes" in machines.initial_status["controlplane"]:
            raise UsageError(f"{method}: image= needs the built-in control plane; omit kubernetes=")
        name = "-".join(filter(None, (method, machines.run_id, str(next(self._numbers)))))
        block = ImageBlock(ImageRule(name, method == "run", image, container, namespace))
        for other in self.open.values():
            if other.rule.selection == block.rule.selection:
                raise UsageError(f"{block} selects the same containers as the open {other}")
        if len(self.open) >= MAX_RULES:
            raise UsageError(f"{method}: at most {MAX_RULES} blocks can have image= at a time")
        return block

    @contextlib.asynccontextmanager
    async def applied(
        self, block: ImageBlock, machines: Machines, client: RestClient, skips: Callable[[], bool]
    ) -> AsyncGenerator[None]:
        """Give the block its containers, and raise at its end if they were none or the wrong ones.

        Afterwards, the pods that were ready before get their own images back, unless ``skips``
        returns true.  Other pods stay as they are: failed pulls would hide their state from the
        test's report.
        """
        __tracebackhide__ = True
        self.open[block.rule.name] = block
        is_published = False
        try:
            existing = (await client.list(PODS)).items
            await self._check_existing_pods(block, existing, machines, client)
            await self._publish(block.rule, machines, client)
            is_published = True
            self._were_ready &= {*map(uid_of, existing)}
            self._were_ready |= {uid_of(pod) for pod in existing if is_ready(pod)}
            await self._update_pods(client, lambda pod: self._selected(block, pod))
            yield
            if block.conflict is not None:
                raise block.conflict
            if not block.is_used:
                raise block.unused_error((await client.list(PODS)).items)
        except Exception as error:
            if block.conflict not in (None, error):
                error.add_note(str(block.conflict))
            raise
        finally:
            del self.open[block.rule.name]
            if is_published and not skips():
                with contextlib.suppress(ApiError):
                    await self._withdraw(block.rule, client)

    def _selected(self, block: ImageBlock, pod: Object) -> list[str]:
        """Return the containers of a pod that admission gives to a block."""
        admitted = with_rules(pod, [each.rule for each in self.open.values()]) or pod
        names = [each["name"] for each in containers_of(pod)]
        return [name for name in names if rule_of(admitted, name) == block.rule.name]

    async def _check_existing_pods(
        self, block: ImageBlock, pods: Sequence[Object], machines: Machines, client: RestClient
    ) -> None:
        for pod in pods:
            names = self._selected(block, pod)
            if names and not await machines.owns(client, pod):
                raise UsageError(
                    f"{block} selects pod/{name_of(pod)} of the attached cluster, which this run "
                    "did not create; pass another namespace="
                )
            block.note_commands(pod, names)
        if block.conflict is not None:
            raise block.conflict

    async def _publish(self, rule: ImageRule, machines: Machines, client: RestClient) -> None:
        data = encode_rules([rule])
        metadata = {"name": RULES_NAME, "namespace": RULES_NAMESPACE}
        new: Object = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}
        try:
            await client.create(CONFIGMAPS, new)
        except ApiError as error:
            if not error.is_already_exists:
                raise
            stored = await client.get(CONFIGMAPS, RULES_NAMESPACE, RULES_NAME)
            if not await machines.owns(client, stored):
                raise UsageError(
                    "another run uses image= in the attached cluster; wait for its end"
                ) from None
            await client.patch(CONFIGMAPS, RULES_NAMESPACE, RULES_NAME, {"data": data})

    async def _withdraw(self, rule: ImageRule, client: RestClient) -> None:
        await client.patch(CONFIGMAPS, RULES_NAMESPACE, RULES_NAME, {"data": {rule.name: None}})
        await self._update_pods(client, lambda pod: uid_of(pod) in self._were_ready)
        if not self.open:
            await client.delete(CONFIGMAPS, RULES_NAMESPACE, RULES_NAME)

    async def _update_pods(self, client: RestClient, is_meant: Callable[[Object], object]) -> None:
        """Send existing pods through admission again, if the rules now say something else."""
        rules = [each.rule for each in self.open.values()]
        # A read returns only when the cache that admission uses has the newest rules.
        await client.get(CONFIGMAPS, RULES_NAMESPACE, RULES_NAME)
        for pod in (await client.list(PODS)).items:
            if is_meant(pod) and with_rules(pod, rules) is not None:
                try:
                    await client.patch(PODS, namespace_of(pod), name_of(pod), {})
                except ApiError as error:
                    if not error.is_not_found:
                        raise
