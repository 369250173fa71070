"""Looks up a node's containers for docker and nsenter."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.kubelet.docker.core.listing import LocalImage
from podwire.agents.kubelet.docker.core.record import (
    PAUSE_COMMAND,
    POD,
    DockerContainer,
    docker_name,
)
from podwire.emulator.host.oci.core.references import full_name, names_image

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.agents.kubelet.container import Container
    from podwire.agents.kubelet.core.record import Termination
    from podwire.agents.kubelet.core.spec import ContainerSpec
    from podwire.agents.kubelet.daemon import Kubelet
    from podwire.agents.kubelet.logs import ContainerLog
    from podwire.agents.kubelet.worker import PodWorker
    from podwire.emulator.base.eras import KubeletBehavior
    from podwire.emulator.userland.workloads.image import PulledImage


class Found(NamedTuple):
    """A container with the pod's worker; ``container`` is None for sandboxes and exited ones."""

    record: DockerContainer
    worker: PodWorker
    container: Container | None = None
    log: ContainerLog | None = None


class Runtime:
    """Reads the kubelet's records."""

    def __init__(self, kubelet: Kubelet | None, behavior: KubeletBehavior) -> None:
        """``kubelet`` is None while it starts."""
        self._kubelet = kubelet
        self._behavior = behavior

    def containers(self) -> list[Found]:
        """All containers of the node's pods, those that exited included."""
        if self._kubelet is None:
            return []
        return [found for worker in self._kubelet.workers.values() for found in self._of(worker)]

    def by_pid(self, pid: int) -> Found | None:
        """The running container whose first process this is."""
        return next((each for each in self.containers() if each.record.pid == pid != 0), None)

    def images(self, names: Sequence[str] = ()) -> list[LocalImage]:
        """List the images that pods have had here; with ``names``, only those."""
        if self._kubelet is None:
            return []
        return [
            LocalImage(
                pulled.reference.repository,
                pulled.reference.tag or "<none>",
                pulled.image_id,
                pulled.image.size_bytes,
                self._kubelet.started_at,
            )
            for name, pulled in self._kubelet.images.items()
            if not names or any(names_image(each, name) for each in names)
        ]

    def _pulled(self, spec: ContainerSpec) -> PulledImage | None:
        return None if self._kubelet is None else self._kubelet.images.get(full_name(spec.image))

    def _of(self, worker: PodWorker) -> Iterator[Found]:
        pod, record = worker.pod, worker.record
        labels = {
            "io.kubernetes.pod.name": pod.name,
            "io.kubernetes.pod.namespace": pod.namespace,
            "io.kubernetes.pod.uid": pod.uid,
        }
        sandbox = worker.sandbox
        if sandbox is not None:
            ports = [port for each in pod.containers for port in each.ports]
            yield Found(
                DockerContainer(
                    sandbox.sandbox_id,
                    self._name(worker, POD, ports, 0, sandbox.sandbox_id),
                    self._behavior.pause_image,
                    "",
                    PAUSE_COMMAND,
                    record.start_time,
                    sandbox.pid,
                    hostname=sandbox.hostname,
                    labels={**labels, "io.kubernetes.container.name": POD},
                    network="host" if pod.host_network else "none",
                ),
                worker,
            )
        for spec in pod.all_containers:
            state = record.containers.get(spec.name)
            if state is None:
                continue
            running = worker.containers.get(spec.name)
            runs = [state.previous, state.ended]
            for number, run in enumerate(
                filter(None, runs), state.restart_count - bool(state.previous)
            ):
                if run.container_id:
                    yield self._ended(worker, spec, run, number, labels)
            if running is not None:
                yield Found(
                    self._record(
                        worker,
                        spec,
                        running.container_id,
                        running.argv,
                        state.started_at,
                        state.restart_count,
                        labels,
                    )._replace(
                        pid=running.pid,
                        env=tuple(f"{name}={value}" for name, value in running.env.items()),
                        hostname=running.sandbox.hostname,
                        working_dir=running.spec.working_dir or running.image.working_dir,
                    ),
                    worker,
                    running,
                    running.log,
                )

    def _ended(
        self,
        worker: PodWorker,
        spec: ContainerSpec,
        run: Termination,
        number: int,
        labels: dict[str, str],
    ) -> Found:
        argv = (*spec.command, *spec.args)
        pulled = self._pulled(spec)
        if pulled is not None:
            entrypoint = spec.command or pulled.image.entrypoint
            argv = (*entrypoint, *(spec.args or (() if spec.command else pulled.image.cmd)))
        record = self._record(
            worker, spec, run.container_id, argv, run.started_at, number, labels
        )._replace(exit_code=run.exit_code, finished_at=run.finished_at)
        return Found(record, worker, None, worker.logs.of_run(spec.name, number))

    def _record(
        self,
        worker: PodWorker,
        spec: ContainerSpec,
        container_id: str,
        argv: tuple[str, ...],
        started_at: float,
        attempt: int,
        labels: dict[str, str],
    ) -> DockerContainer:
        pulled = self._pulled(spec)
        fields = [spec.name, spec.image, spec.command, spec.args, spec.env, spec.ports]
        network = "host" if worker.pod.host_network else f"container:{worker.record.sandbox_id}"
        return DockerContainer(
            container_id,
            self._name(worker, spec.name, fields, attempt, container_id),
            spec.image,
            "" if pulled is None else pulled.image_id,
            argv,
            started_at,
            labels={
                **labels,
                "io.kubernetes.container.name": spec.name,
                "io.kubernetes.container.restartCount": str(attempt),
            },
            network=network,
        )

    def _name(self, worker: PodWorker, name: str, spec: object, attempt: int, run: str) -> str:
        pod = worker.pod
        return docker_name(
            name,
            spec,
            pod.name,
            pod.namespace,
            pod.uid,
            attempt,
            run,
            hashed=self._behavior.hashes_container_names,
        )
