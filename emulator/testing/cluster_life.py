"""The startup and shutdown of ``podwire.Cluster``."""

from __future__ import annotations

import asyncio
import json
import os
import secrets
from typing import TYPE_CHECKING, Any, Literal, Self

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.cluster.spec.fabric.reading import read_layout
from podwire.emulator.cluster.spec.fields import TOP, Fields
from podwire.emulator.cluster.spec.image_settings import read_image_settings
from podwire.emulator.cluster.spec.timings import read_timings
from podwire.emulator.cluster.spec.zones import NO_ZONES, read_zones
from podwire.emulator.testing.backends.processes import Processes
from podwire.emulator.testing.blocks import check_switches, reject_plain_with
from podwire.emulator.testing.connection import Connection
from podwire.emulator.testing.journal import Journal
from podwire.emulator.testing.search.plan import ChaosPlan

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from pathlib import Path

    from podwire.emulator.testing.backends.machines import Machines
    from podwire.emulator.testing.objects import Objects


def _racks_option(racks: object) -> str:
    """Return the option of ``podwire up`` for a value of ``racks``; raises UsageError."""
    read_layout(Fields({}, TOP), racks, NO_ZONES)
    return f"--racks={json.dumps(racks)}"


def _zones_option(zones: int | Mapping[str, Any]) -> str:
    """Return the option of ``podwire up`` for a value of ``zones``; raises UsageError."""
    found = read_zones(Fields({}, TOP), zones)
    delay = "" if isinstance(zones, int) else f":{found.delay_s:.9f}s"
    return f"--zones={len(found.names)}{delay}"


def _mapping_option(
    name: str, value: Mapping[str, Any] | None, read: Callable[[Fields], object]
) -> list[str]:
    """Return the option of ``podwire up`` that overrides a mapping; raises UsageError."""
    if value is None:
        return []
    read(Fields({}, TOP).overridden(name, value))
    return [f"--{name}={json.dumps(dict(value), default=str)}"]


def _disables_dns(file: str | os.PathLike[str]) -> bool:
    """Return whether a cluster file has ``dns: false``."""
    from podwire.emulator.base.files.yamltext import load_yaml

    try:
        documents = load_yaml(read_text_file(os.fspath(file)))
    except UsageError:
        return False  # starting the cluster reports the error
    return any(isinstance(each, dict) and each.get("dns") is False for each in documents)


class ClusterLife:
    """The life cycle of a cluster."""

    def __init__(
        self,
        file: str | os.PathLike[str] | None = None,
        *,
        nodes: int | None = None,
        network: str | None = None,
        name: str | None = None,
        era: str | None = None,
        ip_family: Literal["ipv4", "dual", "ipv6"] | None = None,
        dns: bool = True,
        rbac: bool = False,
        clients: int | None = None,
        zones: int | Mapping[str, Any] | None = None,
        racks: int | Sequence[str | Mapping[str, Any]] | None = None,
        system_pods: bool = False,
        timings: Mapping[str, Any] | None = None,
        images: Mapping[str, Any] | None = None,
        time: Literal["real", "virtual"] = "real",
    ) -> None:
        check_switches(dns=dns, rbac=rbac, system_pods=system_pods)
        self.name = name or f"test-{secrets.token_hex(4)}"
        self._machines: Machines
        if time == "virtual":
            from podwire.emulator.cluster.spec.cluster_file import load_spec
            from podwire.emulator.testing.backends.virtual import Simulated

            # The same overrides as the options of ``podwire up`` below.
            spec = load_spec(
                None if file is None else read_text_file(os.fspath(file)),
                name=name,
                nodes=nodes,
                network=network,
                era=era,
                ip_family=ip_family,
                clients=clients,
                zones=zones,
                racks=racks,
                dns=None if dns else False,
                rbac=rbac,
                system_pods=system_pods,
                timings=timings,
                images=images,
                control_traffic="host" if file is None else None,
            )
            self._machines = Simulated(spec)
        elif time == "real":
            options = {"nodes": nodes, "network": network, "era": era, "clients": clients}
            words = [f"--{key}={value}" for key, value in options.items() if value is not None]
            words += [] if ip_family is None else [f"--ip-family={ip_family}"]
            words += [] if zones is None else [_zones_option(zones)]
            words += [] if racks is None else [_racks_option(racks)]
            words += [] if dns else ["--no-dns"]
            words += ["--rbac"] if rbac else []
            words += ["--system-pods"] if system_pods else []
            words += _mapping_option("timings", timings, read_timings)
            words += _mapping_option("images", images, read_image_settings)
            # As the host's traffic, requests to the API server take half of a node's start.
            words += ["--control-traffic=host"] if file is None else [os.fspath(file)]
            self._machines = Processes(self.name, words)
        else:
            raise UsageError(f"time: expected 'real' or 'virtual', got {time!r}")
        self.has_dns = dns and (file is None or not _disables_dns(file))
        # Whether programs can resolve names.
        self._dns_answers = False
        self._chaos = ChaosPlan()
        self._is_stopping = False
        self._connection: Connection | None = None
        self._journal = Journal()

    async def __aenter__(self) -> Self:
        """Start the cluster; raise ``PodwireError`` if it fails to start."""
        self._is_stopping = False
        await self._machines.start()
        return self

    async def __aexit__(self, *exc: object) -> None:
        self._is_stopping = True
        connection, self._connection = self._connection, None
        try:
            if connection is not None:
                await connection.close()
        finally:
            await self._machines.stop()

    if not TYPE_CHECKING:
        __enter__ = reject_plain_with(
            "use 'async with podwire.Cluster(…)', or 'with podwire.SyncCluster(…)'"
        )

        def __exit__(self, *_: object) -> None:
            """Python asks for it before it calls ``__enter__``."""

    def start(self, *, outlive: bool = False) -> Self:
        """Start the cluster from synchronous code, such as a fixture, and return it.

        Call ``stop`` to remove the cluster.  With ``outlive=True``, it keeps running after this
        process exits.

        Raises ``UsageError`` for invalid settings or virtual time, and ``PodwireError`` if the
        cluster fails to start.
        """
        self._is_stopping = False
        self._processes().start_now(outlive=outlive)
        return self

    def begin(self) -> bool:
        """Begin starting the cluster in the background; ``start`` completes the startup.

        Returns False if a background start is not possible; ``start`` then does all the work.
        Raises ``UsageError`` in virtual time.
        """
        return self._processes().begin()

    def give_up(self) -> None:
        """Cancel the startup that ``begin`` initiated, and remove the cluster.

        Raises ``UsageError`` in virtual time.
        """
        self._processes().give_up()

    def begin_to_stop(self) -> None:
        """Begin stopping the cluster in the background; ``stop`` completes the shutdown.

        Raises ``UsageError`` in virtual time.
        """
        self._is_stopping = True
        self._processes().begin_to_stop()

    def stop(self) -> None:
        """Stop the cluster that ``start`` started, and remove its files.

        Raises ``UsageError`` in virtual time.
        """
        self._is_stopping = True
        self._processes().stop_now()

    def _processes(self) -> Processes:
        if not isinstance(self._machines, Processes):
            raise UsageError(
                "start a cluster in virtual time with 'async with', inside podwire.run"
            )
        return self._machines

    @property
    def kubeconfig(self) -> Path:
        """The path of the cluster's kubeconfig, for ``KUBECONFIG``.

        Raises ``UsageError`` if the cluster is not running or uses virtual time.
        """
        return self._machines.kubeconfig

    @property
    def nodes(self) -> tuple[str, ...]:
        """The host names of the nodes; raises ``UsageError`` if the cluster is not running."""
        return self._machines.nodes

    @property
    def clients(self) -> tuple[str, ...]:
        """The names of the clients; raises ``UsageError`` if the cluster is not running."""
        return tuple(client["name"] for client in self._machines.initial_status["clients"])

    @property
    def routers(self) -> tuple[str, ...]:
        """The names of the routers; raises ``UsageError`` if the cluster is not running."""
        return tuple(router["name"] for router in self._machines.initial_status["routers"])

    @property
    def _api(self) -> Objects:
        """The API server, for the loop that runs; there can be several, one after the other."""
        loop = asyncio.get_running_loop()
        if self._connection is None or self._connection.loop is not loop:
            self._connection = Connection(loop, self._machines.client())
        return self._connection.objects
