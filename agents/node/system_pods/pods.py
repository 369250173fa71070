"""Connects the system pods that a kubelet runs with the daemons of its node."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.kubeproxy.configuration import FILE, read_configuration
from podwire.agents.kubeproxy.other_mode import remove_other_mode
from podwire.agents.node.system_pods.container import TOOLS, DaemonContainer, pulled_image, warn
from podwire.agents.node.system_pods.kube_proxy import system_pods
from podwire.agents.node.system_pods.startup import find_worker, until_settled, until_started
from podwire.agents.node_base.core.ignored_settings import ignored_settings
from podwire.agents.node_base.core.system_pod import Settings
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.setting_tables import reject_restrictions
from podwire.emulator.host.control.supervisor_messages import AWAITS_NETWORK
from podwire.emulator.kube.client.addon_kinds import OPERATOR_NAMESPACE
from podwire.emulator.net.faults import CRASH, HANG, KUBE_PROXY, STOP

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence
    from contextlib import AbstractAsyncContextManager

    from podwire.agents.kubelet.container import Container
    from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec
    from podwire.agents.kubelet.daemon import Kubelet
    from podwire.agents.kubeproxy.core.ruleset import NodeConfig as ProxyNode
    from podwire.agents.node.faults import NodeFaults
    from podwire.agents.node.system_pods.edits import Edit
    from podwire.agents.node_base.core.system_pod import SystemContainer, SystemPod
    from podwire.agents.pod_network import Misconfiguration, NodeNetwork
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.control.reasons import Reason
    from podwire.emulator.net.aio.stack_servers import ServerNetwork
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.userland.workloads.context import ContainerContext, Program
    from podwire.emulator.userland.workloads.image import PulledImage


class Start(NamedTuple):
    """A start of a pod's first container; ``error`` is why it rejected its settings, or ""."""

    pod: PodSpec
    settings: Settings
    error: str = ""


async def _skip(ctx: ContainerContext) -> int:
    ctx.print_error("this init container is skipped: the node does its work")
    return 0


async def _idle(ctx: ContainerContext) -> int:
    ctx.print_error("this container is a placeholder: its program is not emulated")
    await ctx.stop.wait()
    return 0


class SystemPods:
    """Keeps each daemon stopped unless its container runs; create it before the daemons start."""

    def __init__(
        self,
        config: NodeConfig,
        kernel: Kernel,
        faults: NodeFaults,
        network: NodeNetwork,
        proxies: Sequence[ProxyNode],
    ) -> None:
        self._config = config
        self._kernel = kernel
        self._faults = faults
        programs = self._programs = faults.programs
        self._network = network
        # kube-proxy's DaemonSet, followed by the pod network's if it has one.
        self.systems = system_pods(config.pod_network, config.proxy_mode, config.era)
        # The settings of kube-proxy's next start, for each IP version.
        self.proxies = self._first_proxies = proxies
        self._containers: dict[str, DaemonContainer] = {}
        for own in (each for pod in self.systems for each in pod.containers):
            self._containers[own.name] = DaemonContainer(programs, own)
            for name in own.units:
                programs.defer_report(name)
        # The UID of the pod in which each container last ran.
        self._last_pods: dict[str, str] = {}
        # By the name of the DaemonSet.
        self._starts: dict[str, Start] = {}
        # By the name of the container: the settings of its last start that have no effect.
        self.ignored: dict[str, Sequence[str]] = {}
        self._kubelet: Kubelet
        self._has_kubelet = asyncio.Event()
        # Set when the pod network may run: one that the user installs waits for its container.
        self.has_network = asyncio.Event()
        if config.installs_network:
            self.has_network.set()
        programs.on_healed = self._restart_now

    def watch(self, kubelet: Kubelet) -> None:
        """Set the kubelet, before it runs."""
        self._kubelet = kubelet
        self._has_kubelet.set()

    async def start(
        self, servers: ServerNetwork, on_ready: Callable[[str], None], *, gathers: bool
    ) -> None:
        """Report readiness once each pod is ready, has failed, or is not meant for this node."""
        await self._has_kubelet.wait()
        for pod in self.systems:
            await until_started(pod, self._kubelet, self._config, servers, gathers=gathers)
            for name in (unit for each in pod.containers for unit in each.units):
                self._programs.report(name)
        if not self._config.installs_network and self.has_network.is_set():
            await self._kubelet.until_node_ready()
        on_ready("")

    async def until_ready(self) -> None:
        """Wait for the readiness that ``start`` left out because the node's peers were not up."""
        for pod in self.systems:
            if (worker := find_worker(pod, self._kubelet)) is not None:
                await until_settled(worker, gathers=False)

    def problems(self) -> Iterator[str]:
        """Name the daemons that are down because of their pods; faults are listed elsewhere."""
        programs = self._programs
        for pod in self.systems:
            units = (unit for each in pod.containers for unit in each.units)
            down = [each for each in units if each in programs.held.difference(programs.unused)]
            is_missing = bool(self.manifest_of(pod)) and self._is_missing(pod)
            if is_missing and not self.has_network.is_set():
                yield f"{AWAITS_NETWORK} {self._installations(pod)}"
            elif down := [each for each in down if not programs.is_crashed(each)]:
                problem = (
                    f"{' and '.join(down)} {'are' if down[1:] else 'is'} not running: DaemonSet "
                    f"{pod.name} has no running container for {'them' if down[1:] else 'it'} on "
                    f"this node (kubectl -n {pod.namespace} get pods -o wide)"
                )
                if is_missing and self._config.alternatives:
                    problem += f"; if you have deleted it, install {self._installations(pod)}"
                yield problem

    def _installations(self, system: SystemPod) -> str:
        """Name the networks that the user can install, each with its command."""
        urls = {self._config.pod_network.name: self.manifest_of(system)}
        urls |= {each.network: each.manifest for each in self._config.alternatives}
        return " or ".join(f"{name} (kubectl apply -f {url})" for name, url in urls.items())

    def manifest_of(self, system: SystemPod) -> str:
        """Return the URL of a DaemonSet's manifest if the user installs it, and otherwise ""."""
        manifest = self._config.pod_network.manifest
        is_supplied = self._config.installs_network or system.name == KUBE_PROXY
        return "" if is_supplied or manifest is None else manifest.url

    @property
    def has_network_pod(self) -> bool:
        """Whether the pod network's DaemonSet has a pod on this node."""
        return not self._is_missing(self.systems[-1])

    def _is_missing(self, system: SystemPod) -> bool:
        """Whether a DaemonSet is known to have no pod on this node."""
        return self._has_kubelet.is_set() and find_worker(system, self._kubelet) is None

    def _restart_now(self, unit: str) -> None:
        """End the backoff of a container whose daemon was healed."""
        for pod in self.systems if self._has_kubelet.is_set() else ():
            for worker in self._kubelet.workers.values():
                for own in pod.containers:
                    if unit in own.units and pod.owns(worker.pod.obj):
                        worker.end_backoff(own.name)

    def image_of(self, pod: PodSpec, spec: ContainerSpec) -> PulledImage | None:
        """Return the image of a system container, whatever its name; None for other containers."""
        system = next((each for each in self.systems if each.owns(pod.obj)), None)
        if system is None:
            return None
        own = next((each for each in system.containers if each.name == spec.name), None)
        program: Program
        if own is not None and spec in pod.containers:
            program = functools.partial(self._run, system, own, pod)
        elif spec.name in system.skipped and spec in pod.init_containers:
            program = _skip
        elif spec.name in system.idle and spec in pod.containers:
            program = _idle
        else:
            return None
        is_proxy = system.name == KUBE_PROXY
        commands = {} if is_proxy else self._network.pod_commands(self._programs.unit)
        return pulled_image(spec, program, commands)

    def _container(self, pod: PodSpec, name: str) -> Container:
        return self._kubelet.workers[f"{pod.namespace}/{pod.name}"].containers[name]

    async def _run(
        self, system: SystemPod, own: SystemContainer, pod: PodSpec, ctx: ContainerContext
    ) -> int:
        container = self._container(pod, own.name)
        if ctx.stop is not container.stop:
            ctx.print_error(f"{ctx.argv[0]}: running a second instance is not emulated")
            return 1
        container.installed.update(TOOLS)
        last, self._last_pods[own.name] = self._last_pods.get(own.name, pod.uid), pod.uid
        if last != pod.uid:  # like ``systemctl restart``, a new pod ends a crash or hang
            for name in filter(self._programs.has_fault, own.units):
                await self._faults.change_program(name, (CRASH, STOP, HANG), None)

        def configure() -> None:
            data = self._kubelet.content.config_map(pod, system.config_map)
            lookup = functools.partial(self._kubelet.content.data_of, pod)
            ignored = ignored_settings(system, own, pod.obj, lookup)
            if own is system.containers[0]:
                spec = next(x for x in pod.obj["spec"]["containers"] if x["name"] == own.name)
                settings = Settings(spec, ctx.argv, ctx.env, system.data if data is None else data)
                ignored += self._configure(system, Start(pod, settings))
            self.ignored[own.name] = ignored
            if ignored:
                text = f"these settings are not emulated and have no effect: {'; '.join(ignored)}"
                warn(container, ctx, text)

        server: AbstractAsyncContextManager[None] = contextlib.nullcontext()
        if system.name != KUBE_PROXY and own is system.containers[0]:
            server = self._network.pod_server(ctx, self._programs.unit)
        return await self._containers[own.name].run(ctx, configure, server)

    def _configure(self, system: SystemPod, start: Start) -> Sequence[str]:
        """Apply a pod's settings, and return those without effect."""
        self._starts[system.name], settings = start, start.settings
        # Messages name the DaemonSet whose pod has started last.
        system = dataclasses.replace(system, namespace=start.pod.namespace)
        self.systems = tuple(system if x.name == system.name else x for x in self.systems)
        try:
            system.check_containers(each.name for each in start.pod.containers)
            reject_restrictions(system.containers[0].fixed_variables, settings.env)
            if system.name != KUBE_PROXY:
                self._network.configure_container(settings.argv, settings.env)
                self._programs.unused = self._network.unused_units
                unapplied = self._network.configure_pod(settings.data)
                self.has_network.set()
                return unapplied
            self.proxies, ignored = self._read_proxies(settings)
        except PodwireError as error:
            self._starts[system.name] = start._replace(error=str(error))
            raise
        # kube-proxy sets these now, so they are its own even if a user wrote the same values.
        for name, _ in self.proxies[0].sysctls or ():
            (self._kernel.root.sysctl.overrides or {}).pop(name, None)
        for node in self.proxies:
            remove_other_mode(self._kernel.root.netfilter.of(node.version), node.mode)
        return ignored

    def _read_proxies(self, settings: Settings) -> tuple[list[ProxyNode], list[str]]:
        versions = [node.version for node in self._first_proxies]
        addresses = [each.ip for version in versions for each in self._kernel.root.addrs(version)]
        text, cpus = settings.data.get(FILE), self._kubelet.config.cpus
        read = [
            read_configuration(text, node, addresses, cpus, versions)
            for node in self._first_proxies
        ]
        return [node for node, _ in read], read[0][1]

    def last_start(self, system: SystemPod) -> Start | None:
        """Return the last start of a DaemonSet's pod; None if that pod is gone."""
        start = self._starts.get(system.name)
        worker = start and self._kubelet.workers.get(f"{start.pod.namespace}/{start.pod.name}")
        return start if worker else None

    def reads_config_map(self, system: SystemPod) -> bool:
        """Whether a pod that has started refers to the DaemonSet's usual ConfigMap."""
        pod = self._starts[system.name].pod
        return self._kubelet.content.config_map(pod, system.config_map) is not None

    def config_map(self, system: SystemPod) -> Mapping[str, str]:
        """Return the ConfigMap of a pod that has started, as the kubelet last read it."""
        start = self._starts[system.name]
        return self._kubelet.content.config_map(start.pod, system.config_map) or start.settings.data

    def edits(self, system: SystemPod) -> Iterator[Edit]:
        """Yield how the settings of a pod's last start differ from earlier ones."""
        from podwire.agents.node.system_pods.edits import edits
        from podwire.emulator.kube.changes.received import received_journal

        # The operator would undo any correction of its DaemonSet.
        if (start := self.last_start(system)) and system.namespace != OPERATOR_NAMESPACE:
            yield from edits(system, start.settings, self.config_map(system), received_journal())

    def check(self, system: SystemPod, settings: Settings) -> Sequence[Misconfiguration]:
        """Like ``NodeNetwork.check_pod``, but also for kube-proxy."""
        reject_restrictions(system.containers[0].fixed_variables, settings.env)
        if system.name != KUBE_PROXY:
            return self._network.check_pod(settings.argv, settings.env, settings.data)
        self._read_proxies(settings)
        return ()

    def overruled(self, system: SystemPod, settings: Settings) -> Sequence[Reason]:
        """See ``NodeNetwork.overruled_settings``."""
        if system.name == KUBE_PROXY:
            return ()
        return self._network.overruled_settings(settings.argv, settings.env)

    def proxy_edits(self, version: int) -> Iterator[tuple[Edit, ProxyNode]]:
        """Yield each edit of kube-proxy's settings, and those of an IP version without it."""
        for edit in self.edits(self.systems[0]):
            with contextlib.suppress(UsageError):
                nodes, _ = self._read_proxies(edit.reverted)
                yield from ((edit, each) for each in nodes if each.version == version)
