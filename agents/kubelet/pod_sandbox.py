"""Creates and deletes the sandbox of a pod, and backs off after failures."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING

from podwire.agents.kubelet.core import texts
from podwire.agents.kubelet.core.hostnames import HostnameTooLongError
from podwire.agents.kubelet.core.resolv_conf import resolv_conf
from podwire.agents.kubelet.core.sysctls import NOT_EMULATED, InvalidSysctlError
from podwire.agents.kubelet.core.volumes import VolumeError
from podwire.agents.kubelet.sandbox import complaint_of, create_sandbox, delete_sandbox
from podwire.emulator.base.delays import POD_START
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.files.disk_errors import message_on_machine
from podwire.emulator.base.notices import level_of
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.meta import controller_of
from podwire.emulator.userland.shell.processes import Program

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.kubelet.core.record import PodRecord
    from podwire.agents.kubelet.core.spec import PodSpec
    from podwire.agents.kubelet.node_runtime import NodeRuntime
    from podwire.agents.kubelet.sandbox import Sandbox


class PodSandbox:
    """The sandbox of one pod over time; ``current`` is None while the pod has none."""

    def __init__(
        self,
        node: NodeRuntime,
        pod: PodSpec,
        record: PodRecord,
        record_event: Callable[[str, str, str], None],
    ) -> None:
        self.current: Sandbox | None = None
        # The ID of the sandbox that is being created.
        self._new_id = ""
        self._node = node
        self._record = record
        self._event = record_event
        # Plain pods include the clients of a test, whose start must not shift its requests.
        delay_s = node.role.draw_delay_s(POD_START) if controller_of(pod.obj) else 0.0
        self._delayed_until = node.role.clock.monotonic() + delay_s

    @property
    def ids(self) -> tuple[str, ...]:
        """The IDs of the current sandbox and of one that is being created."""
        current_id = "" if self.current is None else self.current.sandbox_id
        return tuple(filter(None, (current_id, self._new_id)))

    def backoff_left_s(self) -> float:
        """Return the seconds until a failed creation or deletion may be retried."""
        return self._record.sync_try_at - self._now()

    def creation_backoff_left_s(self) -> float:
        """Like ``backoff_left_s``, including the backoff after a failed mount, and a delay."""
        # A timer for less than the clock's resolution would not advance it.
        delay_s = round(self._delayed_until - self._node.role.clock.monotonic(), 6)
        return max(self.backoff_left_s(), self._record.mount_try_at - self._now(), delay_s)

    async def create(self, pod: PodSpec, renew: Callable[[str], None]) -> bool:
        """Set up the pod's volumes and create its sandbox; return False after a failure.

        ``renew`` is called with the sandbox's ID if its pause process gets a signal.
        """
        node = self._node
        complaint = complaint_of(node.plugin, node.config)
        if complaint is not None and not pod.host_network:
            self._event("Warning", "NetworkNotReady", texts.network_not_ready(complaint))
            self._back_off(transient=True)
            return False
        sandbox_id = self._new_id = f"{node.role.rng.getrandbits(256):064x}"
        try:
            # Like the real kubelet, set up volumes first: if they fail, the pod gets no address.
            await node.content.prepare(pod)
            self.current = await create_sandbox(
                pod, node.config, node.kernel, node.plugin, node.network, sandbox_id
            )
        except VolumeError as error:
            self._record.mount_failed(self._now())
            self._event("Warning", "FailedMount", str(error))
            return False
        except (ApiError, ApiUnreachableError) as error:
            node.role.log.log(level_of(error), "pod %s: %s", pod.key, error)
            if isinstance(error, ApiError) and error.status == HTTPStatus.FORBIDDEN:
                # A real API server's node authorizer learns of a new pod only after the kubelet
                # may have.  Like the real kubelet, retry its volumes soon.
                self._record.mount_failed(self._now())
            else:
                self._back_off()
            return False
        except (PodwireError, OSError) as error:
            self._back_off()
            if isinstance(error, InvalidSysctlError):
                text = texts.sandbox_not_started(str(error))
            elif isinstance(error, HostnameTooLongError):
                text = f"Failed to create pod sandbox: {error}"
            else:
                cause = message_on_machine(error, node.config.state_dir)
                text = texts.sandbox_failed(sandbox_id, self._failed_plugin(error), cause)
            self._event("Warning", "FailedCreatePodSandBox", text)
            return False
        finally:
            self._new_id = ""
        for text in resolv_conf(pod, node.config, node.config.read_resolv_conf()).complaints:
            self._event("Warning", "DNSConfigForming", text)
        for text in self.current.warnings:
            self._event("Warning", NOT_EMULATED, text)
        for text in self.current.cni_warnings:
            self._event("Warning", "CNIMismatch", text)
        pause = Program("/pause", self._now(), lambda _: renew(sandbox_id))
        self.current.pid = node.processes.add_program(pause)
        if node.config.before_containers is not None:
            await node.config.before_containers()
        self._record.sandbox_id = sandbox_id
        self._record.ips = self.current.ips
        node.on_sandbox(pod)
        return True

    async def delete(self, pod: PodSpec) -> bool:
        """Delete the current sandbox; return False after a failure."""
        sandbox, node = self.current, self._node
        assert sandbox is not None
        try:
            await delete_sandbox(sandbox, node.kernel, node.plugin)
        except (PodwireError, OSError) as error:
            cause = message_on_machine(error, node.config.state_dir)
            text = texts.sandbox_not_removed(
                pod.uid, sandbox.sandbox_id, self._failed_plugin(error), cause
            )
            self._event("Warning", "FailedKillPod", text)
            self._back_off()
            return False
        self.current = None
        node.processes.programs.pop(sandbox.pid, None)
        self._record.sandbox_gone = True
        return True

    def _failed_plugin(self, error: Exception) -> str:
        """Return the plugin of a chain that an error names, or else that of the pod network."""
        return getattr(error, "plugin_type", "") or self._node.plugin.plugin_type

    def _back_off(self, *, transient: bool = False) -> None:
        share = self._node.role.rng.random()
        self._record.sync_failed(self._now(), share, transient=transient)

    def _now(self) -> float:
        return self._node.role.clock.time()
