"""Subresources with a separate handler: scale, binding, eviction, finalize, token and streams."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.apiserver.authentication.tokens import DEFAULT_SECONDS, ISSUER
from podwire.agents.apiserver.protocol import body as bodies
from podwire.agents.apiserver.protocol.negotiate import respond
from podwire.agents.apiserver.protocol.patching import PATCH_TYPES, apply_patch
from podwire.agents.apiserver.registry.conversion import seen
from podwire.agents.apiserver.registry.evictions import evict
from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, integer_at, number, printer_of
from podwire.emulator.kube.apimachinery.kinds.core.binding import KIND as BINDING
from podwire.emulator.kube.apimachinery.kinds.core.pod import KIND as POD
from podwire.emulator.kube.apimachinery.labels import format_label_selector, format_labels
from podwire.emulator.kube.apimachinery.lifecycle import delete_options
from podwire.emulator.kube.apimachinery.objects import Object, copy_json, dig, items, name_of, sub
from podwire.emulator.kube.apimachinery.resources import ResourceType
from podwire.emulator.kube.apimachinery.times import rfc3339

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.agents.apiserver.authentication.tokens import ServiceAccountTokens
    from podwire.agents.apiserver.handlers.rest import Rest
    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.proxy.nodeproxy import NodeProxy

SCALE = ResourceType(
    "autoscaling",
    "v1",
    "Scale",
    "scale",
    schema="autoscaling.v1.Scale",
    printer=printer_of(
        NAME,
        number("Desired", "The desired number of instances.", integer_at("spec", "replicas")),
        number("Available", "The observed number of instances.", integer_at("status", "replicas")),
        AGE,
    ),
)
TOKEN_REQUEST = ResourceType(
    "authentication.k8s.io", "v1", "TokenRequest", "tokenrequests",
    schema="authentication.v1.TokenRequest",
)  # fmt: skip
EVICTION = ResourceType("policy", "v1", "Eviction", "evictions", schema="policy.v1.Eviction")


async def _read(call: Call, kind: ResourceType) -> Object:
    media = bodies.media_type(call.request)
    if media not in bodies.ACCEPTED:
        raise errors.unsupported_media_type(media, bodies.ACCEPTED)
    data = await call.request.read()
    obj = bodies.decode(data, media, kind.schema, kind.kind)
    if kind is EVICTION and obj.get("apiVersion") == "policy/v1beta1":
        obj["apiVersion"] = kind.group_version  # it has the same fields
    out, _ = bodies.check_object(
        obj,
        kind=kind.kind,
        group_version=kind.group_version,
        schema=kind.schema,
        mode=bodies.validation_mode(call.query),
    )
    return out


def scale_of(obj: Object) -> Object:
    """The Scale of a workload."""
    meta = obj["metadata"]
    selector = dig(obj, "spec", "selector")
    if isinstance(selector, dict) and not {"matchLabels", "matchExpressions"} & set(selector):
        text = format_labels(selector)
    else:
        text = format_label_selector(selector)
    status: Object = {"replicas": dig(obj, "status", "replicas") or 0}
    if text != "<none>":
        status["selector"] = text
    kept = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")
    return {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": {k: meta[k] for k in kept if k in meta},
        "spec": {"replicas": dig(obj, "spec", "replicas") or 0},
        "status": status,
    }


async def scale(rest: Rest, call: Call) -> web.StreamResponse:
    """GET, PUT and PATCH of ``…/scale``."""
    form = rest.form(call._replace(resource=SCALE))
    request = call.request
    if request.method == "GET":
        obj = await rest.objects.current(call.resource, call.namespace, call.name)
        return respond(form.one(scale_of(obj)))
    if request.method == "PUT":
        wanted = await _read(call, SCALE)

        def change(old: Object) -> Object:
            return wanted

    else:
        media = bodies.media_type(request)
        if media not in PATCH_TYPES:
            raise errors.unsupported_media_type(media, PATCH_TYPES)
        data = await request.read()

        def change(old: Object) -> Object:
            return apply_patch(media, data, scale_of(old), SCALE)

    current = await seen(
        call.resource, await rest.objects.current(call.resource, call.namespace, call.name)
    )
    requested = change(copy_json(current))
    before = dig(requested, "spec", "replicas")
    await rest.admit_subresource(call, "UPDATE", requested, scale_of(current))
    allowed = dig(requested, "spec", "replicas")

    def set_replicas(old: Object) -> Object:
        new_scale = change(old)
        replicas = dig(new_scale, "spec", "replicas") if allowed == before else allowed
        replicas = replicas or 0
        if not isinstance(replicas, int) or replicas < 0:
            found = [fe.invalid("spec.replicas", replicas, "must be greater than or equal to 0")]
            raise errors.invalid("Scale", "autoscaling", call.name, found)
        version = dig(new_scale, "metadata", "resourceVersion")
        if version and version != old["metadata"]["resourceVersion"]:
            raise errors.conflict(
                call.resource.plural, call.resource.group, call.name, errors.MODIFIED
            )
        sub(old, "spec")["replicas"] = replicas
        return old

    out = await rest.objects.modify(
        call.resource,
        call.namespace,
        call.name,
        set_replicas,
        dry_run=bodies.dry_run(call.query),
        call=call,
    )
    return respond(form.one(scale_of(out)))


async def binding(rest: Rest, call: Call) -> web.StreamResponse:
    """POST of ``pods/N/binding`` or ``bindings``: the scheduler's decision."""
    wanted = await _read(call, BINDING)
    name = call.name or name_of(wanted)
    if name_of(wanted) not in ("", name):
        raise errors.bad_request("name in URL does not match name in Binding object")
    node, kind = dig(wanted, "target", "name"), dig(wanted, "target", "kind")
    found = [] if name else [fe.required("metadata.name")]
    if kind and kind != "Node":
        found.append(fe.not_supported("target.kind", kind, ("Node", "<empty>")))
    if not node:
        found.append(fe.required("target.name"))
    if found:
        raise errors.invalid("Binding", "", name, found)
    await rest.admit_subresource(call, "CREATE", wanted)
    annotations = dig(wanted, "metadata", "annotations") or {}
    uid = dig(wanted, "metadata", "uid")

    def bind(pod: Object) -> Object:
        meta = pod["metadata"]
        where = "pods/binding"
        if uid and uid != meta.get("uid"):
            raise errors.conflict(
                where,
                "",
                name,
                f"Precondition failed: UID in precondition: {uid}, "
                f"UID in object meta: {meta.get('uid')}",
            )
        if meta.get("deletionTimestamp"):
            raise errors.conflict(
                where,
                "",
                name,
                f"pod {name} is being deleted, cannot be assigned to a host",
            )
        if dig(pod, "spec", "nodeName"):
            raise errors.conflict(
                where,
                "",
                name,
                f'pod {name} is already assigned to node "{pod["spec"]["nodeName"]}"',
            )
        if dig(pod, "spec", "schedulingGates"):
            raise errors.conflict(
                where, "", name, f"pod {name} has non-empty .spec.schedulingGates"
            )
        if annotations:
            meta = {**meta, "annotations": {**(meta.get("annotations") or {}), **annotations}}
        condition = {
            "type": "PodScheduled",
            "status": "True",
            "lastProbeTime": None,
            "lastTransitionTime": rfc3339(rest.objects.now()),
        }
        others = [c for c in items(pod, "status", "conditions") if c.get("type") != "PodScheduled"]
        return {
            **pod,
            "metadata": meta,
            "spec": {**pod["spec"], "nodeName": node},
            "status": {**(pod.get("status") or {}), "conditions": [*others, condition]},
        }

    await rest.objects.modify(
        POD, call.namespace, name, bind,
        subresource="binding", dry_run=bodies.dry_run(call.query), pure=True,
    )  # fmt: skip
    return respond(errors.status_object("Success", code=201), status=201)


async def eviction(rest: Rest, call: Call) -> web.StreamResponse:
    """POST of ``pods/N/eviction``: a graceful delete, if PodDisruptionBudgets allow it."""
    wanted = await _read(call, EVICTION)
    if dig(wanted, "metadata", "name") != call.name:
        raise errors.bad_request("name in URL does not match name in Eviction object")
    options = delete_options(wanted.get("deleteOptions"))
    dry = bodies.dry_run(call.query) or options.dry_run
    request_info = await rest.admit_subresource(call, "CREATE", wanted)
    # The deletion that follows is a separate request.
    request_info = (request_info or call.request_info("DeleteOptions"))._replace(subresource="")
    await evict(
        rest.objects, call.namespace, call.name, options._replace(dry_run=dry), request_info
    )
    return respond(errors.status_object("Success", code=201), status=201)


async def token(rest: Rest, tokens: ServiceAccountTokens, call: Call) -> web.StreamResponse:
    """POST of ``serviceaccounts/N/token``."""
    wanted = await _read(call, TOKEN_REQUEST)
    account = await rest.objects.current(call.resource, call.namespace, call.name)
    spec = wanted.get("spec") or {}
    status = tokens.issue(call.namespace, account, spec)
    meta = {
        "name": call.name,
        "namespace": call.namespace,
        "creationTimestamp": rfc3339(rest.objects.now()),
    }
    out = {
        "kind": "TokenRequest",
        "apiVersion": TOKEN_REQUEST.group_version,
        "metadata": meta,
        "spec": {"audiences": [ISSUER], "expirationSeconds": DEFAULT_SECONDS} | spec,
        "status": status,
    }
    return respond(out, status=201)


async def finalize(rest: Rest, call: Call) -> web.StreamResponse:
    """PUT of ``namespaces/N/finalize``: the namespace controller has emptied it."""
    wanted, warnings = await rest.read_object(call)

    def change(old: Object) -> Object:
        sub(old, "spec")["finalizers"] = copy_json(items(wanted, "spec", "finalizers"))
        return old

    out = await rest.objects.modify(
        call.resource, "", call.name, change, subresource="finalize",
        dry_run=bodies.dry_run(call.query),
    )  # fmt: skip
    return respond(out, warnings=warnings)


async def pod_stream(nodes: NodeProxy, call: Call) -> web.StreamResponse:
    """Serve ``log``, ``exec``, ``attach`` or ``portforward`` of a pod through its kubelet."""
    pod = await nodes.stored("pods", call.namespace, call.name)
    if call.subresource == "log":
        return await nodes.logs(call, nodes.target(call, pod))
    from podwire.agents.apiserver.proxy import portforward, streams

    if call.subresource == "portforward":
        return await portforward.serve(nodes, call, nodes.kubelet(pod, call.name))
    return await streams.serve(nodes, call, pod)
