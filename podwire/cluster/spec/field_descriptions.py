"""What editors and the reference say about each field of the cluster file, in Markdown.

Types, defaults and ranges come from the readers (see ``schema.py``).  Pod networks describe their
fields in ``Network.field_descriptions``.  The reference lists the fields in this order.
"""

from __future__ import annotations

from typing import Final

DESCRIPTIONS: Final = {
    "apiVersion": "The version of the file format.",
    "kind": "The kind of the document.",
    "name": (
        "The cluster's name: up to 40 lowercase letters, digits and `-`. Clusters with "
        "different names run side by side."
    ),
    "nodes": "The number of nodes, or a list with a name or a mapping for each node.",
    "clients": (
        "The number of machines outside the cluster, on the nodes' network: `client-0`, "
        "`client-1` and so on, at the free addresses from address 10 of that network."
    ),
    "topology": (
        "Which nodes have a link: a shape, or a mapping with one of `shape`, `file` and `text`. By "
        "default, every pair has one."
    ),
    "topology.shape": (
        "`mesh`, `line`, `ring`, `star`, `tree`, `grid`, `two-sites`, `bridge`, `single-link` or "
        "`random:DENSITY`, over the nodes in their order."
    ),
    "topology.file": (
        "An edge list, or a file in GML, GraphML or Podwire's format, relative to the cluster "
        "file. It sets the number of nodes and their names."
    ),
    "topology.text": "The lines of a topology file in Podwire's format.",
    "topology.seed": "Selects a random graph: the one that `podwire compare` has for this seed.",
    "topology.loss": "The percentage of packets that every link loses in each direction.",
    "topology.latency": (
        "The latency of every link, each way, such as `20ms`; at most `2s`. `distance` derives "
        "each link's latency from the coordinates in a GML or GraphML file."
    ),
    "racks": (
        "The number of racks, or a list with a name or a mapping for each. Each rack has a "
        "router, and nodes are assigned to racks in turn."
    ),
    "spines": "The number of routers above the racks, in each zone.",
    "routers": (
        "Routers for `links`: a name or a mapping for each. An entry with the name of a router of "
        "the racks changes that router."
    ),
    "links": (
        "The links between nodes, clients and routers: a list of machines or a mapping for each. "
        "A machine's interfaces are `eth0`, `eth1` and so on, in the order of its links."
    ),
    "zones": (
        "The number of availability zones, or a mapping. Nodes are assigned to `zone-0`, `zone-1` "
        "and so on in turn, and get the label `topology.kubernetes.io/zone`."
    ),
    "zones.count": "The number of zones.",
    "zones.delay": (
        "The latency in each direction between machines in different zones, such as `10ms`; at "
        "most `5s`. `podwire heal` does not remove it, and `podwire impair` adds to it."
    ),
    "ipFamily": (
        "The IP families of pods, Services and Nodes. With `ipv6`, machines keep an IPv4 address. "
        "Ranges and node addresses take one value per family, separated by a comma, and a missing "
        "one gets its default. The host needs no IPv6."
    ),
    "network": "The pod network: its name, or a mapping with `type` and that network's fields.",
    "network.type": "The name of the pod network.",
    "network.podCIDR": (
        "The range of pod addresses. The IPv6 default is `fd00:10:244::/56`, or a /48 for more "
        "than 255 nodes."
    ),
    "serviceCIDR": (
        "The range of ClusterIPs, /28 or larger; for IPv6, /64 to /124, by default "
        "`fd00:10:96::/112`. In a `dual` cluster, the first range sets the primary family."
    ),
    "nodePortRange": "The range of NodePorts, within 1024-65535.",
    "loadBalancerPool": (
        "The address range for Services of type LoadBalancer to which no IPAddressPool applies, "
        "or `none`. An overlap with the pod or Service range draws a warning. Nodes, pods and "
        "clients reach these addresses; `podwire status` shows how to reach them from the host. In "
        "the `modern` era, the default is the last /25 of `nodeNetwork.cidr`, if that network "
        "is /23 or larger and no machine has an address in the /25. For IPv6, it is `::ff:0/112` "
        "in that network."
    ),
    "loadBalancerMode": (
        "How machines outside the cluster find the node behind a LoadBalancer address: `l2`, "
        "by ARP, as with MetalLB's layer 2 mode, or `bgp`, by routes that nodes announce to their "
        "routers. The default is `bgp` with `racks`, and otherwise `l2`."
    ),
    "nodeNetwork": "The emulated network that connects the nodes.",
    "nodeNetwork.cidr": "The range of node addresses. The IPv6 default is `fd00:172:17::/64`.",
    "nodeNetwork.gateway": (
        "The default gateway of the nodes: by default, the first address of `cidr`."
    ),
    "nodeNetwork.shared": (
        "As in a VPC: the pod and Service ranges may overlap `cidr`, the servers have routes to "
        "pods, and kube-proxy has no `clusterCIDR`. Reserve the machines' addresses in `network`."
    ),
    "nodeNetwork.firstClient": (
        "The first address for `clients`, instead of address 10. They join a node's subnet that "
        "contains it."
    ),
    "dockerBridge": (
        "Gives every node an idle `docker0` bridge with this address, such as `172.18.0.1/16`."
    ),
    "controlPlane": "The machine of the API server, the scheduler and the controllers.",
    "controlPlane.ip": (
        "The API server's address: by default, address 101 of the node network. If it is a "
        "node's address, the server listens on that node."
    ),
    "controlPlane.port": "The API server's port at that address: by default, 6443.",
    "kubernetes": (
        "A directory with `kube-apiserver`, `kube-controller-manager` and `kube-scheduler`, which "
        "then run instead of the built-in control plane. The path is relative to the cluster file."
    ),
    "etcd": "The embedded etcd, or an external one.",
    "etcd.ip": (
        "etcd's address: by default, address 51 of the node network. If it is a node's "
        "address, the server listens on that node."
    ),
    "etcd.endpoints": "The URLs of an external etcd to use instead of the embedded one.",
    "etcd.user": "The user for the external etcd, as `NAME` or `NAME:PASSWORD`.",
    "etcd.password": "The password of `user`.",
    "etcd.cacert": "The file with the CA certificate of the external etcd.",
    "etcd.cert": "The file with the client certificate for the external etcd.",
    "etcd.key": "The file with the private key of `cert`.",
    "controlTraffic": (
        "When the packets of BGP and of requests to the API server and etcd are emulated: with "
        "`emulated` from the start, otherwise as soon as anything could notice them."
    ),
    "open": "Allow other users of the host to connect to etcd and all other ports.",
    "systemPods": (
        "Run kube-proxy and the network's daemons as DaemonSets, with logs and ConfigMaps."
    ),
    "installNetwork": (
        "With `false`, the nodes are NotReady until you apply the manifest of flannel or Calico. "
        "Without `network.type`, the manifest selects the network. It implies `systemPods`."
    ),
    "rbac": (
        "Limit API clients to their roles. With `false`, the default of the eras 2017 and 2018, a "
        "binding lets every authenticated client do everything."
    ),
    "dns": "Run cluster DNS.",
    "externalDNS": (
        "Resolve names outside the cluster: `true` for the host's resolver, or the address of "
        "a name server, such as `127.0.0.1:5300`."
    ),
    "era": (
        "The period whose API server, flannel, kubelet, kube-proxy and tools are emulated: "
        "`2017` is CoreOS with Kubernetes 1.5, `2018` is kubeadm. Quote the year."
    ),
    "nodeNames": "Whether a Node object is named after the node's hostname or its address.",
    "timings": "How fast Kubernetes reacts to a failed node.",
    "timings.notReadyAfter": (
        "The time without a heartbeat after which a node is `NotReady`, at least `1s`. A short "
        "time also makes autoscalers sync more often than every 15 s."
    ),
    "timings.evictAfter": "The time after which the pods of a `NotReady` node are evicted.",
    "kubelet": "The settings of the kubelets. They do not change cluster DNS itself.",
    "kubelet.clusterDNS": "The name server of pods: by default, address 10 of `serviceCIDR`.",
    "kubelet.clusterDomain": "The domain in the search path of pods.",
    "kubelet.maxPods": "The number of pods that fit on a node.",
    "kubeProxy": "The settings of kube-proxy.",
    "kubeProxy.mode": (
        "With `nftables`, kube-proxy programs the table that `nft list ruleset` shows on a "
        "node instead of iptables chains. As upstream, NodePorts are then open at the node's "
        "address but not at 127.0.0.1. `nftables` needs the `modern` era."
    ),
    "addons": "What the cluster has in addition to Kubernetes.",
    "addons.ingress": (
        "Provide an Ingress controller, Gateway API and their classes. With `false`, the cluster "
        "has none until you install them."
    ),
    "addons.metrics": (
        "Serve metrics to `kubectl top` and autoscalers. With `false`, they are served only "
        "while the APIService `v1beta1.metrics.k8s.io` exists, which the manifest of "
        "metrics-server creates."
    ),
    "addons.storageClass": "The name of the default StorageClass.",
    "images": "Which images pods can run.",
    "images.source": (
        "`built-in` allows only Podwire's emulated images. `local` adds the real images loaded "
        "with `podwire images load`. `registry` also pulls real images from registries. "
        "`kind`, which `podwire kind` sets, adds only the images loaded with `podwire kind load`."
    ),
    "images.unknown": (
        "What happens to a container whose image is unavailable. With `fail`, it waits in "
        "`ImagePullBackOff`. With `stand-in`, a stand-in server replaces it, so that its pod "
        "becomes Ready."
    ),
    "images.hostPaths": (
        "The host directories below which real images may mount a `hostPath` volume."
    ),
    "nodes[].name": "The node's hostname: by default, `node-0`, `node-1` and so on.",
    "nodes[].ip": (
        "The node's address: by default, counted from address 201 of the node network. With a "
        "prefix length, such as `10.10.95.205/20`, the node is in a separate subnet behind a "
        "gateway. The default IPv6 address repeats the last octets: 172.17.4.201 has "
        "`fd00:172:17::4:201`."
    ),
    "nodes[].gateway": (
        "The node's default gateway: by default, that of the node network, or the first "
        "address of a separate subnet."
    ),
    "nodes[].labels": (
        "The Node's labels. Quote numbers and booleans; a key without a value gets an empty string."
    ),
    "nodes[].zone": (
        "The node's zone: one of those that `zones` defines, or any name if there is no `zones`."
    ),
    "nodes[].rack": "The name of the node's rack.",
    "nodes[].taints": "The Node's taints.",
    "nodes[].taints[].key": "The taint's key.",
    "nodes[].taints[].value": "The taint's value.",
    "nodes[].taints[].effect": "The taint's effect on pods that do not tolerate it.",
    "nodes[].schedulable": (
        "With `false`, the node registers as `SchedulingDisabled`, as after `kubectl cordon`."
    ),
    "nodes[].kubelet": (
        "With `false`, the machine is not a Kubernetes node, but you can log in to it."
    ),
    "nodes[].ports": (
        "Host ports that are forwarded to the node, as with `docker run -p`: "
        "`[ADDRESS:]HOST_PORT:NODE_PORT[/udp]`, such as `8080:30080` or `0.0.0.0:8443:443`. "
        "The default address is 127.0.0.1."
    ),
    "nodes[].files": (
        "Files to create in the user's home directory at first boot: their contents by name."
    ),
    "nodes[].images": "Images that are already present on the node and need no pull.",
    "nodes[].joinsLast": (
        "Join the cluster only after the cluster DNS pods are scheduled on other nodes."
    ),
    "racks[].name": (
        "The rack's name, and the value of its nodes' label `rack`: by default, `rack-0`, "
        "`rack-1` and so on. The router of `rack-0` is `tor-0`, and that of `a` is `tor-a`."
    ),
    "racks[].nodes": "The number of nodes in the rack: by default, its share of `nodes`.",
    "racks[].routers": "With `2`, each node of the rack is connected to two routers.",
    "racks[].zone": (
        "The zone of the rack and its nodes: one of those that `zones` defines, or any name if "
        "there is no `zones`."
    ),
    "routers[].name": "The router's hostname.",
    "routers[].as": "The router's AS number: by default, 64800 plus its index in `routers`.",
    "routers[].bgp": "With `false`, the router only forwards packets, and you add its routes.",
    "links[].ends": "The names of the machines on the link.",
    "links[].cidr": (
        "The link's subnet: by default, a /31 between two routers and otherwise a /24, from "
        "172.24.0.0/16."
    ),
    "links[].mtu": "The MTU of the link's interfaces.",
    "links[].delay": "The latency in each direction, such as `20ms`; at most `5s`.",
    "links[].jitter": "The random variation of `delay`.",
    "links[].loss": "The share of packets that are lost in each direction, such as `1%`.",
    "links[].rate": "The bandwidth in each direction, such as `100mbit`.",
}
