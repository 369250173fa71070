"""Cluster files that together set every field that both modes support to a non-default value."""

from __future__ import annotations

from typing import Any

File = dict[str, Any]

NETWORKS: dict[str, File] = {
    "flannel": {
        "subnetLen": 26,
        "backend": "host-gw",
        "reservations": {"10.50.0.12": "10.200.7.0/26"},
        "networkPolicies": True,
        "leaseDuration": "1h",
        "iface": ["bond0"],
        "ifaceRegex": "^wlan",
        "ifaceCanReach": "10.50.0.254",
        "publicIP": {"edge": "10.50.0.12"},
    },
    "calico": {
        "blockSize": 28,
        "ipipMode": "CrossSubnet",
        "asNumber": 65001,
        "bgpPort": 1791,
        "bfd": {"interval": "2000ms", "multiplier": 30, "graceful": True},
        "holdTime": "3m",
        "gracefulBoot": True,
        "mrtMessages": True,
        "birdDialect": 2,
        "ipAutodetectionMethod": "interface=eth0",
    },
    "gossip": {
        "subnetLen": 26,
        "encryption": True,
        "serf": False,
        "profile": "wan",
        "networkPolicies": True,
    },
    "weave": {"password": "open sesame", "mtu": 1300, "joining": "inOrder", "seed": 5},
}


def cluster_file(network: str, name: str = "every-field") -> File:
    """Return the main file of a pod network."""
    # flannel's host-gw routes only within one subnet.
    late = "10.50.0.13/24" if network == "flannel" else "10.50.1.13/24"
    return {
        "apiVersion": "podwire.dev/v1alpha1",
        "kind": "Cluster",
        "name": name,
        "nodes": [
            {
                "name": "master",
                "ip": "10.50.0.11/24",
                "gateway": "10.50.0.253",
                "labels": {"tier": "control"},
                "taints": [{"key": "dedicated", "value": "infra", "effect": "PreferNoSchedule"}],
                "schedulable": False,
                "zone": "zone-1",
            },
            {
                "name": "edge",
                "ip": "10.50.0.12/24",
                "files": {"motd": "welcome\n"},
                "images": ["nginx:1.25"],
                "zone": "zone-0",
            },
            {"name": "late", "ip": late, "joinsLast": True, "zone": "zone-0"},
            {"name": "bastion", "ip": "10.50.2.14/24", "kubelet": False, "zone": "zone-0"},
        ],
        "clients": 1,
        "zones": {"count": 2, "delay": "5ms"},
        "network": {"type": network, "podCIDR": "10.200.0.0/16", **NETWORKS[network]},
        "serviceCIDR": "10.96.0.0/20",
        "nodePortRange": "31000-31009",
        "loadBalancerPool": "10.50.15.0/28",
        "nodeNetwork": {"cidr": "10.50.0.0/20", "gateway": "10.50.0.254"},
        "dockerBridge": "172.18.0.1/16",
        "controlPlane": {"ip": "10.50.0.11"},
        "etcd": {"ip": "10.50.0.9"},
        "controlTraffic": "host",
        "rbac": False,
        "nodeNames": "address",
        "timings": {"notReadyAfter": "15s", "evictAfter": "77s"},
        "images": {"unknown": "stand-in"},
        "kubeProxy": {"mode": "nftables"},
        "addons": {"ingress": False, "metrics": False, "storageClass": "standard"},
    }


# The values that exclude some of those above, or their checks.
SECOND_FILE: File = {
    "nodes": 2,
    "era": "2018",
    "dns": False,
    "systemPods": True,
    "controlTraffic": "emulated",
    "network": {
        "type": "calico",
        "vxlanMode": "Always",
        "nodeToNodeMesh": False,
        "natOutgoing": False,
    },
}

# With this seed, node-1 is between the other two nodes.
GRAPH_FILE: File = {
    "nodes": [{}, {}, {"schedulable": False}],
    "dns": False,
    "topology": {"shape": "random:0.7", "seed": 4, "loss": 10, "latency": "10ms"},
}

# Ranges as in a VPC, and the settings with which a cluster resembles another one.
SHARED_FILE: File = {
    "nodes": [{"ip": "10.0.0.2"}, {"ip": "10.0.0.3"}],
    "clients": 1,
    "nodeNetwork": {"cidr": "10.0.0.0/16", "shared": True, "firstClient": "10.0.9.9"},
    "controlPlane": {"port": 443},
    "kubelet": {"clusterDNS": "10.3.0.53", "clusterDomain": "corp.test", "maxPods": 250},
    "network": {
        "type": "calico",
        "podCIDR": "10.0.0.0/27",
        "blockSize": 32,
        "reservedCIDRs": ["10.0.0.0/28", "10.0.0.16"],
        "maxBlocksPerHost": 30,
    },
}

# Racks, routers and links exclude the addresses that the main file gives to its nodes.
ROUTED_FILE: File = {
    "network": "calico",
    "nodes": [{"name": "node-0", "rack": "b"}, {"name": "node-1"}],
    "racks": [
        {"name": "a", "nodes": 1, "routers": 2, "zone": "west"},
        {"name": "b", "nodes": 1, "zone": "west"},
    ],
    "spines": 1,
    "routers": [{"name": "r1", "as": 65010}, {"name": "r2", "bgp": False}],
    "links": [
        {
            "ends": ["spine-0", "r1"],
            "cidr": "10.99.0.0/31",
            "mtu": 1400,
            "delay": "20ms",
            "jitter": "5ms",
        },
        {"ends": ["r1", "r2"], "cidr": "10.99.1.0/31", "loss": "20%", "rate": "400kbit"},
    ],
    "loadBalancerMode": "l2",
}

# IPv6 excludes Weave, the earlier eras and racks.
DUAL_FILE: File = {
    "ipFamily": "dual",
    "nodes": [{"ip": "fd00:50:0:1::7/64"}, {"ip": "172.17.4.12,fd00:50::12/64"}],
    "network": {"podCIDR": "fd00:200::/48"},
    "serviceCIDR": "fd00:96::/108,10.96.0.0/20",
    "loadBalancerPool": "fd00:50::f:0/120",
    "nodeNetwork": {"cidr": "fd00:50::/48", "gateway": "fd00:50::fe"},
}
