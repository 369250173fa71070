"""Decides which settings a separately started control plane keeps from its last run; it is pure.

What describes the cluster is kept unless the user sets it.  The addresses of etcd and of the API
server describe the process instead, and etcd's address selects the cluster.
"""

from __future__ import annotations

from typing import Final

from podwire.agents import networks
from podwire.cluster.spec.cluster_file import parse_cluster_file, stated_text
from podwire.cluster.spec.ip_families import IP_FAMILIES
from podwire.cluster.spec.shared_settings import (
    DEFAULT_SETTINGS,
    SharedSettings,
    stated_network,
)

NO_CLUSTER: Final = SharedSettings()


def lock_label(settings: SharedSettings) -> str:
    """Return what the control plane's lock in etcd records about the cluster's network."""
    return " ".join(settings.network_options)


def labeled_cluster(label: str, last: SharedSettings) -> SharedSettings:
    """Return what is known about the cluster whose lock has this label.

    Only the cluster's directory can name a network's Python file, because that file is executed.
    """
    if label == lock_label(last):
        return last
    network, _, family = label.removeprefix("--network=").partition(" --ip-family=")
    if family in IP_FAMILIES and networks.is_known(network):
        return SharedSettings(network=network, ip_family=family)
    return NO_CLUSTER


def resuming(given: SharedSettings, stored: SharedSettings) -> SharedSettings:
    """Complete the user's settings with those of a stored cluster, and then with the defaults."""
    network, family = stated_network(given.text)
    with_file = given if given.file else stored
    # A cluster file from which the user has removed the topology must not get it back.
    keeps_topology = not given.file or not _may_set_topology(stored)
    settings = given._replace(
        network=given.network or network or stored.network,
        ip_family=given.ip_family or family or stored.ip_family,
        topology=given.topology or (stored.topology if keeps_topology else None),
        policies_by_default=stored.policies_by_default,
    )
    return settings.adopting(DEFAULT_SETTINGS)._replace(file=with_file.file, text=with_file.text)


def _may_set_topology(stored: SharedSettings) -> bool:
    if stored.text is None:
        return stored.file is not None
    return "topology" in parse_cluster_file(stored.text)


def describe_kept(given: SharedSettings, settings: SharedSettings) -> list[str]:
    """Name the settings that are neither given nor defaults."""
    new = resuming(given, NO_CLUSTER)
    kept = [each for each in settings.network_options if each not in new.network_options]
    if settings.file != new.file:
        kept.append(f"the cluster file {settings.file}")
    if settings.topology != new.topology:
        kept.append("its topology")
    return kept


def changes_primary_family(stored: SharedSettings, settings: SharedSettings) -> bool:
    """Return whether another IP family would invalidate the addresses of the stored Services."""
    if stored.ip_family == settings.ip_family:
        return False
    return {_primary_family(stored), _primary_family(settings)} == {4, 6}


def _primary_family(settings: SharedSettings) -> int | None:
    """Return None if it is unknown."""
    if settings.ip_family != "dual":
        return {"ipv4": 4, "ipv6": 6}.get(settings.ip_family or "")
    if settings.file and settings.text is None:
        return None
    first_range = (stated_text(settings.text, "serviceCIDR") or "").partition(",")[0]
    return 6 if ":" in first_range else 4
