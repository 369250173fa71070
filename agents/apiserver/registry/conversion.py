"""Calls the webhooks that convert custom resources between versions.

An object is stored in the version of its last write, and converted when it is read in another.
Conversion needs a request and cannot happen while a response is encoded, so readers call
``prepare`` first.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.admission.calls import CallError
from podwire.emulator.kube.apimachinery.convert import from_storage
from podwire.emulator.kube.apimachinery.lifecycle import new_uid
from podwire.emulator.kube.apimachinery.objects import dig, dump_json
from podwire.emulator.kube.apimachinery.status import StatusError

if TYPE_CHECKING:
    import random
    from collections.abc import Awaitable, Callable, Iterable

    from podwire.agents.apiserver.admission.calls import WebhookCalls
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType

    Hooks = tuple[Callable[[Iterable[Object]], Awaitable[None]], Callable[[Object], Object]]

GROUP: Final = "apiextensions.k8s.io"
# The versions of ConversionReview, which have the same fields.
REVIEWS: Final = ("v1", "v1beta1")
# What a webhook may take, as in upstream.
TIMEOUT_S: Final = 30
# Objects in one request, and converted ones that are kept; the oldest go first.
MAX_OBJECTS: Final = 500
MAX_KEPT: Final = 20_000


async def seen(resource: ResourceType, obj: Object) -> Object:
    """An object as clients of a resource see it."""
    if resource.prepare is not None:
        await resource.prepare((obj,))
    return from_storage(resource, obj)


class Converter:
    """Asks the webhooks of definitions, and keeps their answers."""

    def __init__(self, calls: WebhookCalls, rng: random.Random) -> None:
        self._calls = calls
        self._rng = rng
        self._kept: dict[tuple[Any, ...], Object] = {}

    def hooks(self, definition: Object, version: str) -> Hooks | None:
        """``prepare`` and ``from_storage`` of a resource; None if it needs no webhook."""
        if dig(definition, "spec", "conversion", "strategy") != "Webhook":
            return None
        webhook = dig(definition, "spec", "conversion", "webhook") or {}
        config = webhook.get("clientConfig") or {}
        spoken = webhook.get("conversionReviewVersions") or ()
        review = next((each for each in spoken if each in REVIEWS), REVIEWS[0])
        wanted = f"{definition['spec']['group']}/{version}"
        meta = definition["metadata"]
        # A changed webhook is called again.
        place = (meta.get("uid"), meta.get("generation"), wanted)

        def key(obj: Object) -> tuple[Any, ...]:
            return (*place, obj["metadata"]["uid"], obj["metadata"]["resourceVersion"])

        async def prepare(objects: Iterable[Object]) -> None:
            foreign = [obj for obj in objects if obj["apiVersion"] != wanted]
            missing = [obj for obj in foreign if key(obj) not in self._kept]
            for at in range(0, len(missing), MAX_OBJECTS):
                some = missing[at : at + MAX_OBJECTS]
                for obj, made in zip(
                    some, await self._call_webhook(config, review, some, wanted), strict=True
                ):
                    self._kept[key(obj)] = made
            while len(self._kept) > max(MAX_KEPT, len(foreign)):
                del self._kept[next(iter(self._kept))]

        def read(obj: Object) -> Object:
            if obj["apiVersion"] == wanted:
                return obj
            if (made := self._kept.get(key(obj))) is None:
                raise _failed(obj, "the converted object is no longer cached; retry the request")
            return made

        return prepare, read

    async def _call_webhook(
        self, config: Object, version: str, objects: list[Object], wanted: str
    ) -> list[Object]:
        uid = new_uid(self._rng)
        request = {"uid": uid, "desiredAPIVersion": wanted, "objects": objects}
        review = {
            "kind": "ConversionReview",
            "apiVersion": f"{GROUP}/{version}",
            "request": request,
        }
        try:
            decoded = await self._calls.post(config, dump_json(review), TIMEOUT_S)
            response = json.loads(decoded)["response"]
            converted = response.get("convertedObjects") or []
            result = response.get("result") or {}
        except CallError as error:
            raise _failed(objects[0], str(error)) from None
        except ValueError, KeyError, TypeError, AttributeError:
            raise _failed(objects[0], "the response is not a ConversionReview") from None
        if result.get("status") != "Success":
            raise _failed(objects[0], str(result.get("message") or "unknown reason"))
        if response.get("uid") != uid:
            raise _failed(objects[0], f"expected response.uid={uid}")
        if len(converted) != len(objects):
            text = f"webhook returned {len(converted)} objects, expected {len(objects)}"
            raise _failed(objects[0], text)
        return [_checked(old, new, wanted) for old, new in zip(objects, converted, strict=True)]


def _checked(old: Object, new: Any, wanted: str) -> Object:
    """The converted object; of its metadata, a webhook changes labels and annotations only."""
    if not isinstance(new, dict) or new.get("apiVersion") != wanted:
        raise _failed(old, f"returned invalid object: apiVersion is not {wanted}")
    theirs = new.get("metadata") or {}
    kept = {k: v for k, v in old["metadata"].items() if k not in ("labels", "annotations")}
    changed = {k: theirs[k] for k in ("labels", "annotations") if theirs.get(k)}
    return {**new, "kind": old["kind"], "metadata": {**kept, **changed}}


def _failed(obj: Object, why: str) -> StatusError:
    text = f"conversion webhook for {obj['apiVersion']}, Kind={obj['kind']} failed: {why}"
    return StatusError(500, "", text)
