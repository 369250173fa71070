"""The options that override a cluster file, and their command-line flags.

``podwire up``, the standalone components, ``podwire.Cluster`` and ``load_spec`` all fill in one
``ClusterOptions``.  To add an option, add a field to it and a row to ``FLAGS``.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents import networks
from podwire.cluster.spec.fabric.layout_fields import read_layout
from podwire.cluster.spec.image_settings import read_image_settings
from podwire.cluster.spec.ip_families import IP_FAMILIES
from podwire.cluster.spec.timings import read_timings
from podwire.cluster.spec.zones import NO_ZONES, read_zones
from podwire.emulator.base.eras import ERAS
from podwire.emulator.base.errors import UsageError
from podwire.emulator.spec.fields import TOP, Fields
from podwire.etcd.core.access import NO_ACCESS, EtcdAccess

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

CONTROL_TRAFFIC: Final = ("auto", "emulated", "host")


class ClusterOptions(NamedTuple):
    """The text of a cluster file (None: there is none) and the options that override its fields.

    An option that has its default overrides nothing.  The others are stored in the cluster's
    directory and sent to other machines as JSON, under these names.
    """

    text: str | None = None
    name: str | None = None
    nodes: int | None = None
    network: str | None = None
    pod_cidr: str | None = None
    etcd_endpoints: tuple[str, ...] = ()
    etcd_access: EtcdAccess = NO_ACCESS
    is_open: bool | None = None
    dns: bool | None = None
    era: str | None = None
    rbac: bool | None = None
    control_traffic: str | None = None
    clients: int | None = None
    zones: int | Mapping[str, Any] | None = None

    # All nodes as in a cluster file, after some were added or removed.
    changed_nodes: tuple[Mapping[str, Any], ...] = ()
    system_pods: bool = False
    timings: Mapping[str, Any] | None = None
    images: Mapping[str, Any] | None = None

    # In a cluster that spans machines: this machine's name, the HOST:PORT at which it accepts
    # links, and that of the first machine unless it is this one.
    machine: str | None = None
    listen: str | None = None
    first: str | None = None

    racks: int | Sequence[Any] | None = None
    ip_family: str | None = None
    # The directory of a real control plane; "" selects the built-in one.
    kubernetes: str | None = None
    topology: str | Mapping[str, Any] | None = None
    install_network: bool = True
    # The network whose manifest was installed last; it runs unless the user names one.
    installed_network: str | None = None
    # False in a cluster that 0.7.0 or earlier stored, where ``network.networkPolicies`` is opt-in.
    policies_by_default: bool = True


DEFAULTS: Final = ClusterOptions()._asdict()


def check_control_traffic(value: str | None) -> str | None:
    """Return the value of the Python argument; raises UsageError for an unknown one."""
    if value is not None and value not in CONTROL_TRAFFIC:
        choices = ", ".join(map(repr, CONTROL_TRAFFIC))
        raise UsageError(f"control_traffic: expected one of {choices}, got {value!r}")
    return value


class Flag(NamedTuple):
    """The command-line form of an option.  Without ``metavar`` and ``choices``, it is a switch."""

    name: str
    help: str
    metavar: str | None = None
    choices: tuple[str, ...] | None = None
    # Converts the flag's argument to the option's value.
    parse: Callable[[str], Any] | None = None
    # The reverse; it raises UsageError for a value that the argument cannot represent.
    format: Callable[[Any], str] = str
    # The value that a switch gives to the option.
    switch_value: bool = True
    # The switch also has the form --no-NAME, which gives the option the value False.
    is_negatable: bool = False

    @property
    def is_switch(self) -> bool:
        """Whether the flag takes no argument."""
        return self.metavar is None and self.choices is None

    def word(self, value: Any) -> str:
        """Return the argument that gives the option a value other than its default."""
        if not self.is_switch:
            return f"{self.name}={self.format(value)}"
        is_negated = self.is_negatable and not value
        return self.name.replace("--", "--no-") if is_negated else self.name


def _invalid(text: str, expected: str) -> Exception:
    from argparse import ArgumentTypeError  # only the command line parses flags

    return ArgumentTypeError(f"expected {expected}, got {text!r}")


def _parse_racks(text: str) -> int | list[Any]:
    try:
        return list(json.loads(text)) if text.startswith("[") else int(text)
    except ValueError:
        raise _invalid(text, "N or a JSON list") from None


def _format_racks(racks: object) -> str:
    read_layout(Fields({}, TOP), racks, NO_ZONES)
    return json.dumps(racks)


def _parse_zones(text: str) -> int | dict[str, Any]:
    count, colon, delay = text.partition(":")
    try:
        return {"count": int(count), "delay": delay} if colon else int(count)
    except ValueError:
        raise _invalid(text, "N or N:DELAY") from None


def _format_zones(zones: object) -> str:
    found = read_zones(Fields({}, TOP), zones)
    delay = "" if isinstance(zones, int) else f":{found.delay_s:.9f}s"
    return f"{len(found.names)}{delay}"


def parse_fields(text: str) -> dict[str, Any]:
    """Parse ``FIELD=VALUE,...``, or a JSON object, whose values can also be lists."""
    try:
        if text.startswith("{"):
            return dict(json.loads(text))
        return dict(each.split("=", 1) for each in text.split(","))
    except ValueError:
        raise _invalid(text, "FIELD=VALUE,... or a JSON object") from None


def _parse_topology(text: str) -> dict[str, Any]:
    if text.startswith("{"):
        return parse_fields(text)
    first, *others = text.split(",")
    if not all("=" in each for each in others):
        raise _invalid(text, "one shape, and then FIELD=VALUE,...")
    fields = parse_fields(text if "=" in first else f"shape={text}")
    if "seed" in fields:
        try:
            fields["seed"] = int(fields["seed"])
        except ValueError:
            raise _invalid(fields["seed"], "an integer as the seed") from None
    return fields


def _format_topology(topology: object) -> str:
    return topology if isinstance(topology, str) else json.dumps(topology, default=str)


def _mapping_flag(name: str, read: Callable[[Fields], object], example: str) -> Flag:
    """Return the flag that overrides single fields of a mapping, which ``read`` validates."""

    def format_fields(value: Mapping[str, Any]) -> str:
        read(Fields({}, TOP).overridden(name, value))
        return json.dumps(dict(value), default=str)

    text = f"override fields of the cluster file's {name}, such as {example}"
    return Flag(f"--{name}", text, "FIELD=VALUE,...", parse=parse_fields, format=format_fields)


# By the name of their option, in the order of 'podwire up --help'.
FLAGS: Final = {
    "nodes": Flag("--nodes", "number of nodes (default: the cluster file's, or 3)", "N", parse=int),
    "topology": Flag(
        "--topology",
        "link the nodes as a mesh, line, ring, star, tree, grid, two-sites, bridge, single-link or "
        "random:DENSITY, with optional fields as in random:0.7,seed=3,loss=5,latency=20ms "
        "(default: the cluster file's, or a link between every pair)",
        "SHAPE[,FIELD=VALUE...]",
        parse=_parse_topology,
        format=_format_topology,
    ),
    "racks": Flag(
        "--racks",
        "number of racks, each with a router, below two spines; or the cluster file's list as JSON "
        "(default: the cluster file's, or none)",
        "N",
        parse=_parse_racks,
        format=_format_racks,
    ),
    "clients": Flag(
        "--clients",
        "number of machines outside the cluster, client-0 and so on (default: the cluster file's, "
        "or 0)",
        "N",
        parse=int,
    ),
    "zones": Flag(
        "--zones",
        "number of zones that the nodes are assigned to in turn, and optionally the latency "
        "between zones, such as 2:10ms (default: the cluster file's, or none)",
        "N[:DELAY]",
        parse=_parse_zones,
        format=_format_zones,
    ),
    "network": Flag(
        "--network",
        f"pod network: {', '.join(networks.NAMES)}, or a Python file to run, such as "
        f"./my_protocol.py (default: the cluster file's, or {networks.DEFAULT})",
        "NAME",
        parse=networks.from_argument,
    ),
    "ip_family": Flag(
        "--ip-family",
        "IP families of pods and Services; the host needs no IPv6 (default: the cluster file's, or "
        "ipv4)",
        choices=tuple(IP_FAMILIES),
    ),
    "pod_cidr": Flag(
        "--pod-cidr",
        "address range for pods, such as 10.244.0.0/16, or one per IP family with a comma "
        "(default: the cluster file's, or the pod network's)",
        "PREFIX",
    ),
    "kubernetes": Flag(
        "--kubernetes",
        "run the kube-apiserver, kube-controller-manager and kube-scheduler of this directory "
        "(default: the cluster file's, or the built-in control plane, which '' also selects)",
        "DIR",
    ),
    "etcd_endpoints": Flag(
        "--etcd-endpoints",
        "comma-separated URLs of an external etcd (default: start the built-in etcd)",
        "URLS",
        parse=lambda text: tuple(filter(None, text.split(","))),
        format=",".join,
    ),
    "listen": Flag(
        "--listen",
        "let other machines join at this address (default port: 6444; '[::]' is every IPv4 and "
        "IPv6 address); the join token is PODWIRE_TOKEN, or a random one",
        "HOST[:PORT]",
    ),
    "machine": Flag(
        "--machine",
        "name of this machine in a cluster with --listen (default: the host name)",
        "NAME",
    ),
    "is_open": Flag(
        "--open",
        "allow other users of the host to connect to etcd and the other unauthenticated ports, or "
        "reject them (default: the cluster file's, or reject them)",
        is_negatable=True,
    ),
    "era": Flag(
        "--era",
        "emulate the node software of this period (default: the cluster file's, or modern)",
        choices=tuple(ERAS),
    ),
    "dns": Flag(
        "--dns",
        "run cluster DNS, or do not (default: the cluster file's, or run it)",
        is_negatable=True,
    ),
    "rbac": Flag(
        "--rbac",
        "enforce roles and bindings, or let every authenticated client do everything (default: the "
        "cluster file's, or enforce them in the modern era)",
        is_negatable=True,
    ),
    "system_pods": Flag(
        "--system-pods",
        "run kube-proxy and the network's daemons as DaemonSets, with logs and ConfigMaps",
    ),
    "install_network": Flag(
        "--no-install-network",
        "leave the nodes NotReady until you apply the manifest of flannel or Calico, as after "
        "'kubeadm init'; without --network, the manifest selects it; implies --system-pods",
        switch_value=False,
    ),
    "images": _mapping_flag(
        "images",
        read_image_settings,
        "source=local, or unknown=stand-in to replace unavailable images with stand-in servers",
    ),
    "timings": _mapping_flag("timings", read_timings, "notReadyAfter=2s"),
    "control_traffic": Flag(
        "--control-traffic",
        "emulate the packets of BGP and of requests to the API server and etcd from the start "
        "(emulated), or as soon as anything could notice them (auto or host; default: auto)",
        choices=CONTROL_TRAFFIC,
    ),
}


def to_flags(options: ClusterOptions) -> list[str]:
    """Return the arguments of ``podwire up`` for the options with flags; raises UsageError."""
    words = []
    for name, flag in FLAGS.items():
        if (value := getattr(options, name)) != DEFAULTS[name]:
            words.append(flag.word(value))
    return words
