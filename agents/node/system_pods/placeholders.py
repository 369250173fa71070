"""Runs the containers of networks' upstream manifests that are not those of system pods.

The cluster already does their work, so they are placeholders.  A pod that starts would suggest that
its network is in use, so only the containers of the running network start.  A placeholder for a
built-in daemon has that daemon's probes; the other placeholders have none.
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
    from podwire.agents.node_base.core.system_pod import SystemPod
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
    if refusal := _refusal(services, installed, pod):
        pulled = pulled_image(spec, stand_in, {})
        return pulled and pulled._replace(refusal=refusal)
    is_init = spec in pod.init_containers and not spec.always_restarted
    has_daemon = not is_init and _has_daemon(config, pod, spec)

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


def _refusal(services: Services, installed: str, pod: PodSpec) -> str:
    """Return why a pod must not start, which would suggest that its network runs; or ""."""
    config = services.config
    if networks_of(each.image for each in pod.containers) == [CANAL]:
        installed = CANAL
    # Where the user installs the network, only its system pods run its daemons.
    is_misplaced = not config.installs_network and any(
        _has_daemon(config, pod, each) for each in pod.containers
    )
    is_system_pod = any(each.owns(pod.obj) for each in _system_pods(config))
    if installed == config.pod_network.name and (is_system_pod or not is_misplaced):
        return ""
    return ". ".join(_running(services).explain(installed))


def _warning(services: Services, installed: str, pod: PodSpec, spec: ContainerSpec) -> str:
    """Return how the cluster differs from what a container asks for, or ""."""
    config = services.config
    system = config.pod_network.system_pod()
    if config.system_pods and system is not None and spec.name in system.companions:
        assert services.kubelet is not None
        container = next(each for each in _containers(pod) if each["name"] == spec.name)
        lookup = functools.partial(services.kubelet.content.data_of, pod)
        ignored = "; ".join(ignored_variables(container, system.companions[spec.name], lookup))
        return ignored and f"these settings have no effect: {ignored}"
    return ". ".join(_running(services).explain(installed))


def _containers(pod: PodSpec) -> list[Object]:
    return [*pod.obj["spec"]["containers"], *(pod.obj["spec"].get("initContainers") or ())]


def _has_daemon(config: NodeConfig, pod: PodSpec, spec: ContainerSpec) -> bool:
    """Whether the container would run a daemon of this node if it were in a system pod."""
    system = config.pod_network.system_pod()
    if system is None:
        return False
    is_known = any(each.name == spec.name for each in system.containers)
    return is_known and bool(pod.obj["spec"].get("hostNetwork"))


def _system_pods(config: NodeConfig) -> tuple[SystemPod, ...]:
    if not config.system_pods:
        return ()
    return system_pods(config.pod_network, config.proxy_mode, config.era)


def _running(services: Services) -> Running:
    config = services.config
    return Running(
        config.pod_network.name,
        [(each.namespace, each.name) for each in _system_pods(config)],
        config.installs_network,
        config.alternatives,
        services.system_pods is not None and services.system_pods.has_network_pod,
        config.launcher,
    )
