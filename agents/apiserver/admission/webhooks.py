"""Calls mutating and validating webhooks.

Source: k8s.io/apiserver/pkg/admission/plugin/webhook/{generic,mutating,validating}.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from podwire.agents.apiserver.admission.calls import CallError
from podwire.agents.apiserver.admission.core import review
from podwire.agents.apiserver.admission.core.request import selectors_fit, version_meant
from podwire.agents.apiserver.protocol.patching import json_patch
from podwire.emulator.kube.apimachinery.lifecycle import new_uid
from podwire.emulator.kube.apimachinery.objects import dump_json, items, name_of
from podwire.emulator.kube.apimachinery.status import StatusError, forbidden, internal
from podwire.emulator.kube.metallb import kinds as metallb

if TYPE_CHECKING:
    import logging
    import random
    from collections.abc import Iterable

    from podwire.agents.apiserver.admission.core.reinvocation import Reinvocation
    from podwire.agents.apiserver.admission.core.request import AdmissionContext, AdmissionRequest
    from podwire.agents.apiserver.storage.worker_pool import WorkerPool
    from podwire.emulator.kube.apimachinery.objects import Object


class Caller(Protocol):
    """Sends requests to webhooks."""

    async def post(self, config: Object, body: bytes, timeout_s: int) -> bytes:
        """Returns the answer, or raises CallError."""


class _Call(NamedTuple):
    """A webhook that a request concerns, in the version that its rules name."""

    hook: Object
    version: str


class Webhooks:
    """Those of all configurations."""

    def __init__(
        self,
        caller: Caller,
        context: AdmissionContext,
        rng: random.Random,
        log: logging.Logger,
        workers: WorkerPool,
    ) -> None:
        self._caller = caller
        self._context = context
        self._rng = rng
        self._log = log
        self._workers = workers

    async def _concerned(self, hook: Object, request: AdmissionRequest) -> _Call | None:
        """Return whether to call a webhook; raise StatusError if that is undecidable."""
        if request.resource.group == metallb.GROUP and metallb.is_webhook(str(hook.get("name"))):
            return None
        versions = self._context.versions(request)
        policy = str(hook.get("matchPolicy") or "")
        version = version_meant(items(hook, "rules"), request, versions, policy)
        if not version or not selectors_fit(hook, request, self._context.namespace(request)):
            return None
        if conditions := items(hook, "matchConditions"):
            from podwire.agents.apiserver.admission.core.policies import (
                ConditionError,
                conditions_fit,
            )

            names = self._context.names(request, version, "")
            try:
                if not await self._workers.run(lambda: conditions_fit(conditions, names)):
                    return None
            except ConditionError as error:
                if hook.get("failurePolicy") == "Ignore":
                    return None
                resource = request.resource
                raise forbidden(resource.plural, resource.group, request.name, str(error)) from None
        return _Call(hook, version)

    async def _invoke(
        self, call: _Call, request: AdmissionRequest, *, mutates: bool
    ) -> review.Response | None:
        """The answer of a webhook; None if it has failed and may; StatusError if it refuses."""
        hook, name = call.hook, str(call.hook["name"])
        if request.request_info.dry_run and hook.get("sideEffects") not in ("None", "NoneOnDryRun"):
            raise review.no_dry_run(name)
        shown = request._replace(
            obj=self._context.converted(request, request.obj, call.version),
            old=self._context.converted(request, request.old, call.version),
        )
        try:
            sent = review.review(shown, hook, call.version, new_uid(self._rng))
            timeout_s = int(hook.get("timeoutSeconds") or 10)
            data = await self._caller.post(hook["clientConfig"], dump_json(sent), timeout_s)
            result = review.read_response(data, sent, mutates=mutates)
        except (CallError, review.InvalidResponseError) as error:
            text = f'failed calling webhook "{name}": {error}'
            if hook.get("failurePolicy") == "Ignore":
                self._log.warning("%s; its failurePolicy is Ignore", text)
                return None
            raise internal(text) from None
        request.request_info.warnings.extend(result.warnings)
        if not result.allowed:
            raise review.denied(name, result.result)
        return result

    async def mutate(
        self, configurations: Iterable[Object], request: AdmissionRequest, round_: Reinvocation
    ) -> AdmissionRequest:
        """The request with its object as mutating webhooks want it."""
        round_.begin(request.obj)
        for key, hook in _hooks(configurations):
            if not round_.is_due(key):
                continue
            request, changed = await self._mutate_one(hook, request)
            if changed:
                round_.note_change()
            if hook.get("reinvocationPolicy") == "IfNeeded":
                round_.mark_invoked(key)
        round_.end(request.obj)
        return request

    async def _mutate_one(
        self, hook: Object, request: AdmissionRequest
    ) -> tuple[AdmissionRequest, bool]:
        call = await self._concerned(hook, request)
        result = None if call is None else await self._invoke(call, request, mutates=True)
        if call is None or result is None or not result.patch:
            return request, False
        if request.obj is None:
            raise internal(
                f'admission webhook "{hook["name"]}" attempted to modify the object, which is not '
                "supported for this operation"
            )
        seen = self._context.converted(request, request.obj, call.version)
        assert seen is not None
        try:
            patched = json_patch(result.patch, seen)
        except StatusError as error:
            raise internal(str(error.__cause__ or error)) from None
        self._context.types(request, seen)[1].read(patched, knows_all=False)
        new = self._context.restored(request, patched, call.version)
        return request._replace(obj=new), new != request.obj

    async def validate(self, configurations: Iterable[Object], request: AdmissionRequest) -> None:
        """Call all validating webhooks concurrently; raise StatusError on a rejection."""
        calls = [await self._concerned(hook, request) for _, hook in _hooks(configurations)]
        pending = [self._invoke(call, request, mutates=False) for call in calls if call is not None]
        results: list[Any] = await asyncio.gather(*pending, return_exceptions=True)
        for result in results:
            if isinstance(result, BaseException):
                raise result


def _hooks(configurations: Iterable[Object]) -> list[tuple[tuple[str, str], Object]]:
    """With their keys, in the order of their configurations' names."""
    return [
        ((name_of(each), str(hook.get("name"))), hook)
        for each in sorted(configurations, key=name_of)
        for hook in items(each, "webhooks")
    ]
