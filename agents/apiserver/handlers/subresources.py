"""The subresources to which clients post a request: binding, eviction and token."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.agents.apiserver.protocol import body as bodies
from podwire.agents.apiserver.protocol.negotiate import respond
from podwire.agents.apiserver.registry.evictions import evict
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.kinds.core import binding
from podwire.emulator.kube.apimachinery.kinds.core.pod import KIND as POD
from podwire.emulator.kube.apimachinery.lifecycle import check_identity
from podwire.emulator.kube.apimachinery.objects import name_of, omit_empty_metadata, sub
from podwire.emulator.kube.apimachinery.options import DeleteOptions
from podwire.emulator.kube.apimachinery.times import rfc3339

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.agents.apiserver.authentication.tokens import ServiceAccountTokens
    from podwire.agents.apiserver.protocol.call import Call, RequestInfo
    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.options import CreateOptions


async def post(
    objects: Objects, tokens: ServiceAccountTokens, call: Call, options: CreateOptions
) -> web.StreamResponse:
    """Serve a POST to one of these subresources, or to ``bindings``."""
    form, info = call.form(objects.now), call.request_info(options)
    obj = await bodies.read(call, options, objects.workers)
    name = call.name or name_of(obj)
    if call.subresource == "token":  # whose validation rejects another name
        name = sub(obj, "metadata")["name"] = name_of(obj) or name
    check_identity(call.resource, obj, call.namespace, name)
    if objects.admission is not None:
        obj = await objects.admission.admit_subresource(call, info, "CREATE", obj)
    sub(obj, "metadata")["creationTimestamp"] = rfc3339(objects.now())
    out = errors.status_object("Success", code=201)
    if call.subresource == "token":
        omit_empty_metadata(obj)
        account = await objects.current(call.resource, call.namespace, call.name)
        out = form.one(tokens.issue(obj, account))
    elif call.subresource == "eviction":
        await _evict(objects, call, info, obj)
    else:
        await _bind(objects, call, info, obj)
    return respond(out, status=201, media=form.content_type)


async def _bind(objects: Objects, call: Call, info: RequestInfo, wanted: Object) -> None:
    name = name_of(wanted)
    if found := binding.validate(wanted):
        raise errors.invalid(binding.KIND.kind, "", name, found)
    await objects.modify(
        *(POD, call.namespace, name, lambda _: wanted),
        subresource="binding", dry_run=info.dry_run, pure=True,
    )  # fmt: skip


async def _evict(objects: Objects, call: Call, info: RequestInfo, wanted: Object) -> None:
    options = DeleteOptions.from_object(wanted.get("deleteOptions") or {}).validated()
    if info.dry_run:
        options = replace(options, dry_run=("All",))
    await evict(objects, call.namespace, call.name, options, info)
