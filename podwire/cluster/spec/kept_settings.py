"""Completes the options of a separately started control plane with its last ones; it is pure.

What describes the cluster is kept unless the user sets it.  The addresses of etcd and of the API
server describe the process instead, and etcd's address selects the cluster.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.cluster.spec.cluster_file import parse_cluster_file
from podwire.cluster.spec.ip_families import IP_FAMILIES
from podwire.cluster.spec.shared_settings import (
    DEFAULT_SETTINGS,
    SharedSettings,
    stated_network,
)
from podwire.cluster.spec.stored_settings import ANY_NETWORK, IP_FAMILY, NETWORK

if TYPE_CHECKING:
    from podwire.cluster.spec.restart_decision import ClusterRecord

NO_CLUSTER: Final = SharedSettings()


def cluster_in_etcd(record: ClusterRecord | None, last: SharedSettings) -> SharedSettings:
    """Return what is known about the options of the cluster that has this record.

    Only the cluster's directory can name a network's Python file, because that file is executed.
    """
    stored = {} if record is None else record.settings
    network, family = str(stored.get(NETWORK)), str(stored.get(IP_FAMILY))
    if network == ANY_NETWORK and family in IP_FAMILIES:
        is_last = last.follows_manifests and family == last.ip_family
        return last if is_last else SharedSettings(ip_family=family)
    if (_short_name(network), family) == (_short_name(str(last.network)), last.ip_family):
        return last
    if family in IP_FAMILIES and networks.is_known(network):
        return SharedSettings(network=network, ip_family=family)
    return NO_CLUSTER


def _short_name(network: str) -> str:
    """Return the same for the path of a network's Python file as for that network's name."""
    return os.path.basename(network).partition(":")[0]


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
    is_named = given.network or network or (stored.network and not stored.follows_manifests)
    return settings.adopting(DEFAULT_SETTINGS)._replace(
        file=with_file.file,
        text=with_file.text,
        follows_manifests=not is_named and _starts_without_network(with_file),
    )


def _starts_without_network(settings: SharedSettings) -> bool:
    if settings.text is None:
        return settings.follows_manifests  # the file may have a password, so it was not stored
    return parse_cluster_file(settings.text).get("installNetwork") is False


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
