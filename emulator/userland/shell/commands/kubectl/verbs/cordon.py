"""kubectl cordon, uncordon and drain."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import find
from podwire.emulator.userland.shell.commands.kubectl.objects import patch_object, read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.delete import until_gone
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import SELECTOR, SWITCH, Verb

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

# A budget that forbids an eviction is asked again after this time, as by the real one.
EVICT_AGAIN_S: Final = 5.0
MIRROR: Final = "kubernetes.io/config.mirror"
TOO_MANY_REQUESTS: Final = 429


async def cordon(kube: Session) -> int:
    """Let nodes take new pods or not; ``drain`` also evicts those that they have."""
    names = [word.removeprefix("node/").removeprefix("nodes/") for word in kube.args.words]
    if not names and not kube.args.on("all") and "selector" not in kube.args.options:
        raise UsageError(f"USAGE: {VERB.usage}")
    limit_s = kube.args.duration_s("timeout", 0)
    wanted, status = kube.verb != "uncordon", 0
    for kind, node in await read_selected(kube, ["nodes", *names]):
        name = node["metadata"]["name"]
        done = "cordoned" if wanted else "uncordoned"
        if bool((node.get("spec") or {}).get("unschedulable")) == wanted:
            done = f"already {done}"
        else:
            await patch_object(kube, kind, node, {"spec": {"unschedulable": wanted or None}})
        kube.ctx.out(kube.release.done("node", name, done))
        await kube.ctx.stdout.drain()
        if kube.verb == "drain":
            status = await _drain(kube, name, limit_s) or status
    return status


async def _drain(kube: Session, node: str, limit_s: float) -> int:
    listed = await kube.list_objects(PODS, "", fields=f"spec.nodeName={node}")
    pods, refusals, warnings = _evicted(kube, listed)
    if refusals:
        kube.ctx.err(
            f'error: unable to drain node "{node}" due to error: [{", ".join(refusals)}], '
            f"continuing command...\nThere are pending nodes to be drained:\n {node}\n"
            + "".join(f"{each}\n" for each in refusals)
        )
        return 1
    if warnings:
        kube.ctx.err(f"Warning: {'; '.join(warnings)}\n")
    kind = find(await kube.kinds(), "pods")
    try:
        async with asyncio.timeout(limit_s or None), asyncio.TaskGroup() as group:
            for pod in pods:
                group.create_task(_evict(kube, kind, pod), name="kubectl.evict")
    except TimeoutError:
        raise UsageError(f'unable to drain node "{node}": global timeout reached') from None
    kube.ctx.out(kube.release.done("node", node, "drained"))
    return 0


def _evicted(kube: Session, pods: list[Object]) -> tuple[list[Object], list[str], list[str]]:
    """The pods to evict, why the node cannot be drained, and what it is drained in spite of."""
    args = kube.args
    empties = args.on("delete-emptydir-data") or args.on("delete-local-data")
    reasons: dict[str, list[str]] = {}
    chosen = []
    for pod in pods:
        metadata = pod["metadata"]
        if MIRROR in (metadata.get("annotations") or {}):
            continue
        owners = [each["kind"] for each in metadata.get("ownerReferences") or ()]
        is_done = (pod.get("status") or {}).get("phase") in ("Succeeded", "Failed")
        volumes = (pod.get("spec") or {}).get("volumes") or ()
        name = f"{metadata['namespace']}/{metadata['name']}"
        if "DaemonSet" in owners:
            if args.on("ignore-daemonsets"):
                reasons.setdefault("ignoring DaemonSet-managed Pods", []).append(name)
            else:
                text = "cannot delete DaemonSet-managed Pods (use --ignore-daemonsets to ignore)"
                reasons.setdefault(text, []).append(name)
            continue
        if not is_done and any("emptyDir" in each for each in volumes) and not empties:
            text = ("cannot delete Pods with local storage (use --delete-emptydir-data to "
                    "override)")  # fmt: skip
            reasons.setdefault(text, []).append(name)
        if not is_done and not owners:
            text = "cannot delete Pods that declare no controller (use --force to override)"
            if args.on("force"):
                text = "deleting Pods that declare no controller"
            reasons.setdefault(text, []).append(name)
        chosen.append(pod)
    texts = [f"{text}: {', '.join(names)}" for text, names in reasons.items()]
    refusals = [text for text in texts if text.startswith("cannot")]
    return chosen, refusals, [text for text in texts if text not in refusals]


async def _evict(kube: Session, kind: Kind, pod: Object) -> None:
    """Evict a pod as soon as its disruption budget allows, and wait until it is gone."""
    name, namespace = pod["metadata"]["name"], pod["metadata"]["namespace"]
    path = kind.resource.path(namespace, name)
    eviction: Object = {
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": {"name": name, "namespace": namespace},
    }
    if (grace := kube.args.number("grace-period", -1)) >= 0:
        eviction["deleteOptions"] = {"gracePeriodSeconds": grace}
    if kube.release.is_current:
        kube.ctx.out(f"evicting pod {namespace}/{name}\n")
    while True:
        try:
            await kube.request("POST", f"{path}/eviction", body=eviction)
            break
        except ApiError as error:
            if error.is_not_found:
                return
            if error.status != TOO_MANY_REQUESTS:
                raise
            kube.ctx.err(
                f'error when evicting pods/"{name}" -n "{namespace}" (will retry after 5s): '
                f"{error.message}\n"
            )
        await asyncio.sleep(EVICT_AGAIN_S)
    await until_gone(kube, path, pod["metadata"]["uid"])
    kube.ctx.out(kube.release.done("pod", name, "evicted"))
    await kube.ctx.stdout.drain()


VERB: Final = Verb(
    cordon,
    {
        "selector": SELECTOR,
        "all": SWITCH,
        "ignore-daemonsets": SWITCH,
        "delete-emptydir-data": SWITCH,
        "delete-local-data": SWITCH,
        "force": SWITCH,
        "grace-period": Option(),
        "timeout": Option(),
    },
    "kubectl cordon|uncordon|drain NODE [options]",
)
