"""kubectl autoscale."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import find
from podwire.emulator.userland.shell.commands.kubectl.objects import read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import FILES, Verb

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.session import Session


async def autoscale(kube: Session) -> int:
    """Make a HorizontalPodAutoscaler for a workload."""
    args = kube.args
    if "max" not in args.options:
        raise UsageError('required flag(s) "max" not set')
    highest = args.number("max", -1)
    if highest < 1:
        raise UsageError(f"--max=MAXPODS is required and must be at least 1, max: {highest}")
    scalers = find(await kube.kinds(), "horizontalpodautoscalers")
    for kind, obj in await read_selected(kube):
        metadata = obj["metadata"]
        target = {"apiVersion": kind.resource.api_version, "kind": kind.resource.kind,
                  "name": metadata["name"]}  # fmt: skip
        spec: Object = {"scaleTargetRef": target, "maxReplicas": highest}
        if (lowest := args.number("min", -1)) > 0:
            spec["minReplicas"] = lowest
        if share := args.text("cpu-percent") or args.text("cpu").removesuffix("%"):
            use = {"type": "Utilization", "averageUtilization": int(share)}
            spec["metrics"] = [{"type": "Resource", "resource": {"name": "cpu", "target": use}}]
        name = args.text("name") or metadata["name"]
        scaler = {
            "apiVersion": "autoscaling/v2",
            "kind": "HorizontalPodAutoscaler",
            "metadata": {"name": name, "namespace": metadata["namespace"]},
            "spec": spec,
        }
        await kube.request("POST", scalers.resource.path(metadata["namespace"]), body=scaler)
        old = kube.release.done(kind.shown, metadata["name"], "autoscaled")
        kube.ctx.out(kube.release.done(scalers.shown, name, "autoscaled")
                     if kube.release.names_groups else old)  # fmt: skip
    return 0


VERB: Final = Verb(
    autoscale,
    {**FILES, "min": Option(), "max": Option(), "cpu-percent": Option(), "cpu": Option(),
     "name": Option()},
    "kubectl autoscale TYPE/NAME --max=MAXPODS [--min=MINPODS] [--cpu-percent=CPU]",
)  # fmt: skip
