"""Creates the certificate of an admission webhook, and makes the API server trust it."""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.go.booleans import parse_bool
from podwire.emulator.base.go.flags import flag_value
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import APISERVICES, SECRETS, Resource
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.image import KUBERNETES_REGISTRIES, Image
from podwire.emulator.userland.workloads.in_cluster import in_cluster_client
from podwire.emulator.userland.workloads.tls_files import self_signed

if TYPE_CHECKING:
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.userland.workloads.context import ContainerContext

NAME: Final = "kube-webhook-certgen"
_FLAGS: Final = (
    "namespace= secret-name= host= cert-name= key-name= webhook-name= apiservice-name= "
    "patch-validating patch-mutating patch-failure-policy="
)


def _required(ctx: ContainerContext, flag: str) -> str:
    if not (value := flag_value(ctx.argv, flag, "")):
        raise UsageError(f'required flag(s) "{flag}" not set')
    return value


def _is_enabled(ctx: ContainerContext, flag: str) -> bool:
    """Read a boolean flag whose default is true."""
    words = tuple(f"{word}=true" if word == f"--{flag}" else word for word in ctx.argv)
    text = flag_value(words, flag, "true")
    if (value := parse_bool(text)) is None:
        raise UsageError(f'invalid argument "{text}" for "--{flag}" flag: expected true or false')
    return value


async def _authority(ctx: ContainerContext, client: RestClient) -> str:
    """Return the Secret's CA certificate in base64, or "" if there is no such Secret."""
    try:
        found = await client.get(
            SECRETS, _required(ctx, "namespace"), _required(ctx, "secret-name")
        )
    except ApiError as error:
        if error.is_not_found:
            return ""
        raise
    if not (authority := (found.get("data") or {}).get("ca")):
        raise UsageError("got secret, but it did not contain a 'ca' key")
    return str(authority)


async def _create(ctx: ContainerContext, client: RestClient) -> None:
    hosts = [each for each in _required(ctx, "host").split(",") if each]
    if await _authority(ctx, client):
        ctx.print("secret already exists")
        return
    if not all(map(str.isascii, hosts)):
        raise UsageError("--host: names must be ASCII")
    ctx.print("creating new secret")
    pair = self_signed(f"O={NAME}", hosts, ctx.clock.time())
    certificate, key = (base64.b64encode(each).decode() for each in pair)
    meta = {"name": _required(ctx, "secret-name"), "namespace": _required(ctx, "namespace")}
    data = {
        "ca": certificate,
        flag_value(ctx.argv, "cert-name", "cert"): certificate,
        flag_value(ctx.argv, "key-name", "key"): key,
    }
    await client.create(SECRETS, {"metadata": meta, "data": data})


async def _patch(ctx: ContainerContext, client: RestClient) -> None:
    name, service, policy = (
        flag_value(ctx.argv, flag, "")
        for flag in ("webhook-name", "apiservice-name", "patch-failure-policy")
    )
    kinds = [
        x for x in ("Validating", "Mutating") if name and _is_enabled(ctx, f"patch-{x.lower()}")
    ]
    if not kinds and not service:
        raise UsageError("nothing to patch: select a webhook configuration or an APIService")
    if policy not in ("", "Ignore", "Fail"):
        raise UsageError(f"patch-failure-policy {policy} is not valid")
    if not (authority := await _authority(ctx, client)):
        secret, namespace = _required(ctx, "secret-name"), _required(ctx, "namespace")
        raise UsageError(f"no secret with '{secret}' in '{namespace}'")
    # The ClusterRole of upstream's manifests allows update, but not patch.
    if service:
        found = await client.get(APISERVICES, "", service)
        found["spec"] |= {"caBundle": authority, "insecureSkipTLSVerify": False}
        await client.update(APISERVICES, found)
        ctx.print(f"patched APIService {service}")
    for kind in (f"{each}WebhookConfiguration" for each in kinds):
        resource = Resource("admissionregistration.k8s.io", "v1", f"{kind.lower()}s", kind, False)
        found = await client.get(resource, "", name)
        for webhook in found.get("webhooks") or ():
            webhook["clientConfig"]["caBundle"] = authority
            webhook.update({"failurePolicy": policy} if policy else {})
        await client.update(resource, found)
        ctx.print(f"patched {kind} {name}")


async def _run(ctx: ContainerContext) -> int:
    subcommands = {"create": _create, "patch": _patch}
    if (word := next((each for each in ctx.argv[1:] if each in subcommands), None)) is None:
        ctx.print_error(f"Usage: {NAME} create|patch [flags]")
        return 1

    async def run(ctx: ContainerContext) -> int:
        try:
            async with in_cluster_client(ctx, NAME) as client:
                await subcommands[word](ctx, client)
        except PodwireError as error:
            ctx.print_error(f"Error: {error}")
            return 1
        return 0

    at = ctx.argv.index(word, 1)
    ctx.argv = (*ctx.argv[:at], *ctx.argv[at + 1 :])
    return await checked(run, _FLAGS)(ctx)


IMAGE: Final = Image(
    names=(
        *(f"{each}/ingress-nginx/{NAME}" for each in KUBERNETES_REGISTRIES),
        f"jettech/{NAME}",
        f"ghcr.io/jkroepke/{NAME}",
    ),
    size_bytes=27_000_000,
    entrypoint=(f"/{NAME}",),
    user="65532:65532",
    programs={NAME: _run},
    summary="creates a webhook's certificate, and patches its caBundle",
)
