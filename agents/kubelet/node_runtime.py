"""State shared by all pod workers of a node."""

from __future__ import annotations

from dataclasses import field
from typing import TYPE_CHECKING

from podwire.agents.kubelet.container import Containers
from podwire.agents.kubelet.logs import pod_logs
from podwire.agents.kubelet.status_sender import FirstStatuses
from podwire.emulator.base.values import value_class
from podwire.emulator.userland.shell.processes import Processes

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.kubelet.config import KubeletConfig
    from podwire.agents.kubelet.core.spec import PodSpec
    from podwire.agents.kubelet.pod_content import PodContent
    from podwire.agents.kubelet.sandbox import PodNetwork
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.client.events import EventRecorder
    from podwire.emulator.kube.client.informer import Informer
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.userland.workloads.image import PulledImage
    from podwire.emulator.userland.workloads.registry import ImageRegistry


@value_class
class NodeRuntime:
    """The state that a node's pod workers share; ``images`` are the pulled ones, by full name."""

    config: KubeletConfig
    role: RoleEnv
    kernel: Kernel
    plugin: PodNetwork
    network: StackNetwork
    registry: ImageRegistry
    images: dict[str, PulledImage]
    client: RestClient
    recorder: EventRecorder
    content: PodContent
    # The node's pods, and all Services.
    pods: Informer
    services: Informer
    processes: Processes = field(default_factory=Processes)
    first_statuses: FirstStatuses = field(default_factory=FirstStatuses)
    containers: Containers = field(default_factory=Containers)
    # Called when a pod has got its sandbox, and when that is gone.
    on_sandbox: Callable[[PodSpec], None] = lambda pod: None

    def pod_logs(self, pod: PodSpec) -> str:
        """The directory of a pod's logs."""
        return pod_logs(self.config.state_dir, pod.namespace, pod.name, pod.uid)
