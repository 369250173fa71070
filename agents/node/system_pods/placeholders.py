"""Runs the containers of networks' upstream manifests that are not those of system pods.

One that corresponds to a built-in daemon has that daemon's probes.  The others have no probes.
"""

from __future__ import annotations

import dataclasses
import functools
from typing import TYPE_CHECKING

from podwire.agents.node.system_pods.container import EXIT_INVALID, TOOLS, pulled_image, warn
from podwire.agents.node.system_pods.kube_proxy import system_pods
from podwire.agents.node_base.core.ignored_settings import ignored_variables
from podwire.agents.pod_network.installations import CANAL, Running, networks_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.userland.images.stand_in import stand_in

if TYPE_CHECKING:
    from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec
    from podwire.agents.node.services import Services
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.workloads.context import ContainerContext
    from podwire.emulator.userland.workloads.image import PulledImage


def placeholder(
    services: Services, installed: str, pod: PodSpec, spec: ContainerSpec
) -> PulledImage | None:
    """Return what runs in place of an image of the network ``installed``."""
    config, network, unit = services.config, services.pods, services.faults.programs.unit
    assert network is not None
    is_init = spec in pod.init_containers and not spec.always_restarted
    has_daemon = not is_init and _has_daemon(config, installed, pod, spec)

    async def run(ctx: ContainerContext) -> int:
        assert services.kubelet is not None
        container = services.kubelet.workers[f"{pod.namespace}/{pod.name}"].containers[spec.name]
        if is_init or ctx.stop is not container.stop:
            ctx.print_error(f"{ctx.argv[0]}: this program of {installed} is not emulated")
            return 0 if is_init else EXIT_INVALID
        if text := _warning(services, installed, pod, spec):
            warn(container, ctx, f"this container is a placeholder: {text}")
        else:
            ctx.print_error("this container is a placeholder: the cluster does its work")
        if not has_daemon:
            # A Service in front of the pod needs listeners.
            declared = next(x for x in _containers(pod) if x["name"] == spec.name).get("ports")
            ports = (x["containerPort"] for x in declared or () if x.get("protocol") == "TCP")
            argv = (ctx.argv[0], *(f"{port}/tcp" for port in ports))
            return await stand_in(dataclasses.replace(ctx, argv=argv))
        container.installed.update(TOOLS)
        try:
            async with network.pod_server(ctx, unit):
                await ctx.stop.wait()
        except PodwireError as error:
            ctx.print_error(str(error))
            return EXIT_INVALID
        return 0

    if has_daemon:
        return pulled_image(spec, run, network.pod_commands(unit))
    pulled = pulled_image(spec._replace(command=()), run, {}, "65535")  # satisfies runAsNonRoot
    return pulled and pulled._replace(is_placeholder=True)


def _warning(services: Services, installed: str, pod: PodSpec, spec: ContainerSpec) -> str:
    """Return how the cluster differs from what a container asks for, or ""."""
    config = services.config
    system = config.pod_network.system_pod()
    is_followed = config.system_pods and installed == config.pod_network.name
    if is_followed and system is not None and spec.name in system.companions:
        assert services.kubelet is not None
        container = next(each for each in _containers(pod) if each["name"] == spec.name)
        lookup = functools.partial(services.kubelet.content.data_of, pod)
        ignored = "; ".join(ignored_variables(container, system.companions[spec.name], lookup))
        return ignored and f"these settings have no effect: {ignored}"
    is_canal = networks_of(each.image for each in pod.containers) == [CANAL]
    return ". ".join(_running(config).explain(CANAL if is_canal else installed))


def _containers(pod: PodSpec) -> list[Object]:
    return [*pod.obj["spec"]["containers"], *(pod.obj["spec"].get("initContainers") or ())]


def _has_daemon(config: NodeConfig, installed: str, pod: PodSpec, spec: ContainerSpec) -> bool:
    """Whether the container would run a daemon of this node if it were in a system pod."""
    system = config.pod_network.system_pod()
    if system is None or installed != config.pod_network.name:
        return False
    is_known = any(each.name == spec.name for each in system.containers)
    return is_known and bool(pod.obj["spec"].get("hostNetwork"))


def _running(config: NodeConfig) -> Running:
    pods = system_pods(config.pod_network, config.proxy_mode, config.era)
    names = [(each.namespace, each.name) for each in pods if config.system_pods]
    return Running(config.pod_network.name, names, config.installs_network)
