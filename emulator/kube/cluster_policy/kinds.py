"""The resources of the group policy.networking.k8s.io."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.client.resource import Resource

GROUP: Final = "policy.networking.k8s.io"

CLUSTER: Final = Resource(
    GROUP, "v1alpha2", "clusternetworkpolicies", "ClusterNetworkPolicy", False
)
ADMIN: Final = Resource(GROUP, "v1alpha1", "adminnetworkpolicies", "AdminNetworkPolicy", False)
BASELINE: Final = Resource(
    GROUP, "v1alpha1", "baselineadminnetworkpolicies", "BaselineAdminNetworkPolicy", False
)
RESOURCES: Final = (CLUSTER, ADMIN, BASELINE)
SHORT_NAMES: Final = {CLUSTER: "cnp", ADMIN: "anp", BASELINE: "banp"}
# The field of a rule that lists its peers, by direction.
PEERS: Final = {"ingress": "from", "egress": "to"}
PROTOCOLS: Final = ("TCP", "UDP", "SCTP")
