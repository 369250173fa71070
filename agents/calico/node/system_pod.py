"""The DaemonSet calico-node: its manifest, ``veth_mtu``, and the command of its probes."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.bird.core.states import State
from podwire.agents.calico.core import autodetection
from podwire.agents.calico.node import fixed_settings
from podwire.agents.calico.node.environment import (
    BACKEND,
    NO_DEFAULT_POOLS,
    POOL_FIELDS,
    VARIABLES,
    pool_variable,
    read_environment,
    variables_of,
)
from podwire.agents.calico.resources.net import bird_name
from podwire.agents.node_base.core.system_pod import SYSTEM_NAMESPACE, SystemContainer, SystemPod
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.addon_kinds import OPERATOR_NAMESPACE
from podwire.emulator.net.faults import BIRD, FELIX
from podwire.emulator.net.wire.ipv6 import MIN_MTU
from podwire.emulator.userland.shell.context import Command
from podwire.emulator.userland.shell.options import OptionError, Syntax

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping, Sequence

    from podwire.agents.calico.node.bird import NodeBird
    from podwire.agents.calico.node.environment import Environment
    from podwire.agents.calico.settings import CalicoNetworkSettings
    from podwire.agents.node_base.unit import Unit
    from podwire.emulator.userland.shell.context import ShellContext

CONFIG_MAP: Final = "calico-config"
CLUSTER_TYPE: Final = "CLUSTER_TYPE"
COMMAND: Final = ("start_runit",)
MTU_RANGE: Final = range(68, 65536)
# For this long after BIRD's start, all sessions must be established; later one is enough.
THRESHOLD_S: Final = 30.0
CALICO_NODE: Final = Syntax(
    "bird-ready bird6-ready felix-ready bird-live bird6-live felix-live shutdown",
    missing="threshold-time felix confd startup init v show-status "
    "allocate-tunnel-addrs monitor-addresses monitor-token status-reporter bpf best-effort",
    most=0,
)


def _from_config(name: str, key: str) -> dict[str, Any]:
    # A user's ConfigMap that takes the place of the supplied one may lack the key.
    reference = {"name": CONFIG_MAP, "key": key, "optional": True}
    return {"name": name, "valueFrom": {"configMapKeyRef": reference}}


def _variables(settings: CalicoNetworkSettings) -> dict[str, str]:
    """Return the variables that describe the cluster file's settings."""
    found = {CLUSTER_TYPE: "k8s,bgp"}
    if settings.autodetection:
        found[autodetection.METHOD_VARIABLES[4]] = settings.autodetection
    if 6 in settings.ip_families:
        found |= {"IP6": "autodetect", "FELIX_IPV6SUPPORT": "true"}
    for pool in settings.pools:
        found |= variables_of(pool)
    return found


def environment_of(
    argv: Sequence[str], env: Mapping[str, str], settings: CalicoNetworkSettings
) -> Environment:
    """Read a container's variables; raises UsageError."""
    # A DaemonSet that was stored before 0.7.0 does not describe its pools.
    if tuple(argv) == COMMAND and CLUSTER_TYPE not in env:
        env = {**_variables(settings), "FELIX_VXLANMTUV6": env.get("FELIX_VXLANMTU", ""), **env}
    return read_environment(env, (pool.cidr for pool in settings.pools))


def own_versions(argv: Sequence[str], env: Mapping[str, str]) -> list[int] | None:
    """Return the IP versions whose pools a container describes; None for the supplied one.

    Edits of that one's variables leave existing pools alone.  No other manifest has its command,
    but a manifest that is merged into it keeps that, and adds DATASTORE_TYPE.
    """
    if tuple(argv) == COMMAND and "DATASTORE_TYPE" not in env:
        return None
    if env.get(NO_DEFAULT_POOLS, "").lower() == "true":
        return [4, 6]
    # Upstream's manifest has a variable of the IPv6 pool although it disables IPv6.
    versions = (4,) if env.get("FELIX_IPV6SUPPORT") == "false" else (4, 6)
    return [x for x in versions if any(pool_variable(x, field) in env for field in POOL_FIELDS)]


def system_pod(settings: CalicoNetworkSettings) -> SystemPod:
    """Describe the pod."""
    families = settings.ip_families
    birds = [f"-{bird_name(version)}-ready" for version in sorted(families)]
    probe = {"exec": {"command": ["/bin/calico-node", "-felix-ready", *birds]}}
    mtus = ["FELIX_IPINIPMTU", "FELIX_VXLANMTU", *["FELIX_VXLANMTUV6"] * (6 in families)]
    fields = {
        "env": [
            *({"name": name, "value": value} for name, value in _variables(settings).items()),
            _from_config(BACKEND, "calico_backend"),
            *(_from_config(name, "veth_mtu") for name in mtus),
        ],
        "readinessProbe": {**probe, "periodSeconds": 10, "timeoutSeconds": 10},
    }
    container = SystemContainer(
        "calico-node",
        "docker.io/calico/node:v3.28.0",
        COMMAND,
        (BIRD, FELIX),
        fields,
        read_variables=(*autodetection.variables(families), *VARIABLES),
        fixed_variables=fixed_settings.variables(families),
    )
    ignored_cni_fields = functools.partial(fixed_settings.ignored_cni_fields, families=families)
    return SystemPod(
        "calico-node",
        {"k8s-app": "calico-node"},
        "calico-node",
        (container,),
        config_map=CONFIG_MAP,
        data={"calico_backend": "bird", "typha_service_name": "none", "veth_mtu": "0"},
        read_keys=("veth_mtu", "calico_backend"),
        # confd and the CNI plugin run on the node, and keep their files there.
        host_paths={"confd": "/etc/calico/confd", "var-lib-calico": "/var/lib/calico"},
        skipped=("upgrade-ipam", "install-cni", "mount-bpffs", "ebpf-bootstrap"),
        init_variables=fixed_settings.INIT_VARIABLES,
        fixed_keys=fixed_settings.KEYS,
        key_checks={fixed_settings.CNI_KEY: ignored_cni_fields},
        companions={
            "calico-kube-controllers": fixed_settings.CONTROLLER_VARIABLES,
            "calico-typha": {},
        },
        namespaces=(SYSTEM_NAMESPACE, OPERATOR_NAMESPACE),
    )


def read_mtu(data: Mapping[str, str], families: Collection[int]) -> int:
    """Return the MTU of pods and tunnels (0: automatic); raises UsageError."""
    text = data.get("veth_mtu", "0")
    mtu = int(text) if text.isascii() and text.isdigit() and len(text) <= 5 else -1
    if 0 < mtu < MIN_MTU and 6 in families:
        raise UsageError(f"{CONFIG_MAP}: IPv6 needs a veth_mtu of at least {MIN_MTU}, not {mtu}")
    if mtu and mtu not in MTU_RANGE:
        raise UsageError(f"{CONFIG_MAP}: veth_mtu must be 0 or from 68 to 65535, not {text!r}")
    return mtu


def probe_commands(
    unit: Callable[[str], Unit],
    birds: Mapping[int, NodeBird],
    is_programmed: Callable[[], bool],
    runs_bird: Callable[[], bool] = lambda: True,
) -> dict[str, Command]:
    """Return ``calico-node`` and its successor ``calico``, for the container's probes and hook."""

    def problem(check: str, now: float) -> str:
        if check.startswith("felix"):
            if not unit(FELIX).gate.is_open:
                return f"felix is not {check.partition('-')[2]}: its health port does not answer"
            is_late = check == "felix-ready" and not is_programmed()
            return "felix is not ready: readiness probe reporting 503" if is_late else ""
        if not runs_bird():
            return ""
        version = 6 if check.startswith("bird6") else 4
        bird = birds.get(version)
        if check.endswith("-live"):
            is_dead = bird is None or unit(BIRD).gate.is_dead
            return f"bird/confd is not live: {bird_name(version)} is not running" * is_dead
        sessions = bird.sessions() if bird is not None and unit(BIRD).gate.is_open else None
        if sessions is None:
            reason = f"unable to connect to BIRDv{version} socket"
            return f"BIRD is not ready: Error querying BIRD: {reason}"
        down = [peer for peer, state in sessions.items() if state is not State.ESTABLISHED]
        is_starting = 0 <= now - unit(BIRD).since < THRESHOLD_S
        if down and (len(down) == len(sessions) or is_starting):
            return f"BIRD is not ready: BGP not established with {','.join(down)}"
        return ""

    async def run(ctx: ShellContext, argv: list[str]) -> int:
        # Go's flags have one dash or two.
        words = [f"-{word}" if word[:1] == "-" and word[:2] != "--" else word for word in argv]
        checks = sorted(CALICO_NODE.parse(words).flags, reverse=True)
        if checks == ["shutdown"]:
            ctx.err("calico/node: nothing to do: the daemons stop with their container\n")
            return 0
        if not checks or "shutdown" in checks:
            raise OptionError(
                "only -felix-ready, -bird-ready, -felix-live and -bird-live are emulated, and "
                "the same for bird6"
            )
        for check in checks:
            if text := problem(check, ctx.clock.time()):
                ctx.err(f"calico/node is not ready: {text}\n")
                return 1
        return 0

    async def run_component(ctx: ShellContext, argv: list[str]) -> int:
        match argv[1:]:
            case ["component", "node", "health", *flags]:
                return await run(ctx, [argv[0], *flags])
            case ["component", "node", "shutdown"]:
                return await run(ctx, [argv[0], "--shutdown"])
        known = "'component node health' and 'component node shutdown'"
        raise OptionError(f"{' '.join(argv[1:])!r} is not emulated; only {known} are")

    checks = "[--felix-ready] [--bird[6]-ready] [--felix-live] [--bird[6]-live]"
    return {
        "calico-node": Command(run, usage=f"calico-node {checks.replace('--', '-')}"),
        "calico": Command(run_component, usage=f"calico component node health {checks}"),
    }
