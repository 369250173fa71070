"""podwire controlplane: run only API server, scheduler and controllers, in this terminal."""

from __future__ import annotations

import asyncio
import dataclasses
import errno
import functools
import os
import socket
from typing import TYPE_CHECKING, Any

from podwire.cli.components.cluster_options import add_cluster_options, place_components
from podwire.cli.components.file_watch import files_of, watch_files
from podwire.cli.components.foreground import (
    check_ip,
    join_cluster,
    run_in_terminal,
)
from podwire.cli.components.recorder import wait_for_network
from podwire.cli.components.resumption import Resumption
from podwire.cluster.client.status import reject_other_version
from podwire.cluster.spec.free_ports import choose_ports
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.settings_file import copy_record, last_settings, write_settings
from podwire.cluster.supervisor.status_document import (
    control_plane_fields,
    ip6_field,
    open_field,
    range_fields,
)
from podwire.emulator.base.control_methods import ServerMethod
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    import argparse

    from podwire.cli.components.fault_switch import FaultSwitch
    from podwire.cluster.components.controlplane import ControlPlaneConfig
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.spec.shared_settings import SharedSettings
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.host.sockets.control import Call


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_cluster_options(parser)
    parser.add_argument(
        "--bind-address",
        metavar="IP",
        help="address on which the API server listens (default: the address of --server)",
    )


def run(args: argparse.Namespace) -> int:
    bind = args.bind_address and check_ip("--bind-address", args.bind_address)
    wait_for_network(args.command_line)
    resumption = Resumption(args)
    plan = resumption.plan
    listen_host = bind or plan.api_host
    has_others = ClusterDirectory(plan.spec.name).is_running()
    # Compose replaces the containers of the nodes after that of the control plane.
    if "PODWIRE_COMPOSE_SERVICE" not in os.environ:
        reject_other_version(plan.spec.name)
    with join_cluster(plan, "controlplane", listen_host, plan.api_host) as (plan, directory):
        config = None
        if not resumption.depends_on_etcd:
            plan, settings = _with_ports(plan, resumption.settings, has_others=has_others)
            config = _prepare(plan, settings, listen_host)

        async def component(env: RoleEnv, switch: FaultSwitch) -> None:
            nonlocal plan, config
            if config is None:
                await resumption.settle(env.log, is_alone=not _is_running(plan))
                plan = dataclasses.replace(resumption.plan, sockets=plan.sockets)
                plan, settings = _with_ports(plan, resumption.settings, has_others=has_others)
                config = _prepare(plan, settings, listen_host)
            resumption.log_change(env.log)
            async with asyncio.TaskGroup() as group:
                watch = group.create_task(restart_on_request(env, switch), name="files")
                await _serve(plan, config, env)
                watch.cancel()

        async def restart_on_request(env: RoleEnv, switch: FaultSwitch) -> None:
            files = files_of(args, resumption.settings, plan.directory)
            reason = await watch_files(files, plan, switch, env.log)
            env.log.warning("%s; restarting", reason)
            switch.restart(() if args.file else _kept_file(resumption.settings))

        return run_in_terminal(component, "controlplane", directory, args.command_line)


def _kept_file(settings: SharedSettings) -> list[str]:
    """Return the argument without which a restart would resume with the file's stored text."""
    return [settings.file] if settings.file and os.path.isfile(settings.file) else []


def _with_ports(
    plan: ClusterPlan, settings: SharedSettings, *, has_others: bool
) -> tuple[ClusterPlan, SharedSettings]:
    """Choose the host ports of all components; other components that run keep theirs."""
    last = last_settings(plan.directory) if has_others else None
    in_use = None if last is None else last.moved_ports
    moved = (in_use or ()) if _is_running(plan) else choose_ports(plan, in_use)
    settings = settings._replace(moved_ports=moved)
    return place_components(plan.spec, settings, plan.sockets), settings


def _prepare(plan: ClusterPlan, settings: SharedSettings, listen_host: str) -> ControlPlaneConfig:
    """Write the settings and the credentials, and return the control plane's configuration."""
    from podwire.cluster.components.cluster_record import RecordKeeper
    from podwire.cluster.components.control_plane_process import (
        controlplane_config,
        with_dns_spread,
    )
    from podwire.cluster.state.credentials import renewal_note
    from podwire.cluster.state.issuance import write_credentials
    from podwire.map.feeds import with_feeds

    async def switch_nodes(network: str) -> None:
        write_settings(plan, settings._replace(network=network))

    if not _is_running(plan):
        # Before the credentials, for which the nodes wait.
        write_settings(plan, settings)
    credentials = write_credentials(plan)
    config = controlplane_config(plan, credentials, with_feeds, switch_nodes)
    config = with_dns_spread(config, plan)
    record = RecordKeeper(plan.spec, functools.partial(copy_record, plan.directory))
    apiserver = dataclasses.replace(config.apiserver, listen_host=listen_host)
    print(f"kubeconfig: {plan.kubeconfig}", flush=True)
    if credentials.ca_expired_at is not None:
        print(renewal_note(credentials.ca_expired_at), flush=True)
    return dataclasses.replace(config, record=record, apiserver=apiserver)


def _is_running(plan: ClusterPlan) -> bool:
    """Return whether the directory has a control plane already, so that this one will fail."""
    with socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)
        return probe.connect_ex(str(plan.socket("controlplane"))) in (0, errno.EAGAIN)


async def _serve(plan: ClusterPlan, config: ControlPlaneConfig, env: RoleEnv) -> None:
    """Run the control plane, and the control socket that ``podwire status`` asks."""
    from podwire.cluster.components.control_plane_lock import LockLostError
    from podwire.cluster.components.controlplane import run_controlplane
    from podwire.cluster.components.network_choice import NetworkChoice
    from podwire.emulator.host.sockets.control import ControlServer

    serving = False

    def ready(info: str) -> None:
        nonlocal serving
        serving = True
        env.on_ready(info)

    async def status(call: Call) -> dict[str, Any]:
        network = config.network
        current = plan.with_network(network.name) if isinstance(network, NetworkChoice) else plan
        return {**status_of(current), "ready": serving}

    control = ControlServer({ServerMethod.STATUS: status}, env.log)
    try:
        env.log.info("using etcd at %s", ", ".join(plan.etcd_endpoints))
        await control.listen(str(plan.socket("controlplane")))
        while True:
            try:
                await run_controlplane(config, dataclasses.replace(env, on_ready=ready))
            except* LockLostError as lost:
                env.log.warning("%s", lost.exceptions[0])
            serving = False
    finally:
        await control.close()


def status_of(plan: ClusterPlan) -> dict[str, Any]:
    """What the control plane reports of itself and the cluster to ``podwire status``."""
    spec = plan.spec
    return {
        "name": "controlplane",
        "ip": format_ip(spec.control_plane_ip),
        **ip6_field(spec.control_plane_ip6),
        "underlay": plan.api_host,
        "server": plan.server,
        "emulated_server": plan.emulated_server,
        **control_plane_fields(plan),
        "pid": os.getpid(),
        "network": spec.network.name,
        **range_fields(spec),
        **open_field(spec),
        "etcd_endpoints": list(plan.etcd_endpoints),
        "topology": plan.topology.to_json(),
    }
