# What Podwire does not support.  'make generate' writes these entries into the last column of the
# tables in docs/features.md, and tests/sim/cluster/test_documented_limits.py runs their probes.
#
# Each key is the first cell of a row, without markup.  An entry has its `text`, and either `probes`
# or, as `untested`, the reason why nothing that a user can type or write shows the limit.
#
# A probe has one of these inputs:
#   run:      a shell command on node-0, with `stdin`.  It runs in a virtual Calico cluster that the
#             probes share, or in a cluster with the fields of `cluster`.
#   cluster:  without `run`, the fields of a cluster file
#   kubeadm:  a kubeadm patch in a configuration of kind
#   etcd:     the flags of `podwire etcd`
#
# It also has one of these outcomes, with words that name the limit, so that no other error passes:
#   rejected: it fails with these words
#   warned:   it succeeds, with these words in a warning
#   prints:   it succeeds, with these words in its output, such as a status or a log

Ethernet:
  - text: STP
    probes:
      - run: ip link add stp0 type bridge stp_state 1
        rejected: '"stp_state" for the device type "bridge" is not emulated'
      - run: brctl addbr stp1 && brctl stp stp1 on
        rejected: stp is not emulated
  - text: VLANs
    probes:
      - run: ip link add vlan9 type vlan id 9
        rejected: the device type "vlan" is not emulated
  - text: >-
      membership of multicast groups other than 224.0.0.1, except for real programs such as
      [routing daemons](routing-daemons.md)
    probes:
      - run: ip address add 224.0.0.5/32 dev eth0 autojoin
        rejected: '"autojoin" is not emulated'
      - run: ip maddr show
        rejected: '"ip maddr" is not emulated'

IPv4:
  - text: IP options
    probes:
      - run: ping -R -c 1 127.0.0.1
        rejected: -R is not emulated

IPv6:
  - text: See its [limits](ipv6.md#limits)
    untested: It is only a link.

TCP:
  - text: Timestamps
    probes:
      - run: sysctl -w net.ipv4.tcp_timestamps=1
        rejected: '"net.ipv4.tcp_timestamps": not emulated'
  - text: CUBIC
    probes:
      - run: sysctl -w net.ipv4.tcp_congestion_control=cubic
        rejected: '"net.ipv4.tcp_congestion_control": not emulated'
  - text: ECN
    probes:
      - run: sysctl -w net.ipv4.tcp_ecn=1
        rejected: '"net.ipv4.tcp_ecn": not emulated'

netfilter:
  - text: Other nftables tables and rules
    probes:
      - run: nft add table ip filter2
        rejected: "not emulated; supported commands: list"
  - text: set timeouts
    probes:
      - run: ipset create expiring hash:ip timeout 5
        rejected: option timeout is not emulated
  - text: conntrack helpers
    probes:
      - run: iptables -A INPUT -m helper --helper ftp
        rejected: the match helper is not emulated
      - run: iptables -t raw -A PREROUTING -p tcp --dport 21 -j CT --helper ftp
        rejected: unknown option "--helper"

Underlay:
  - text: GSO and GRO on [hosts other than Linux](#platforms)
    untested: It needs another host.

ip rule:
  - text: "`tos`"
    probes:
      - run: ip rule add tos 0x10 lookup 5
        rejected: '"tos" is not emulated'
  - text: "`ipproto`"
    probes:
      - run: ip rule add ipproto tcp lookup 5
        rejected: '"ipproto" is not emulated'
  - text: ports
    probes:
      - run: ip rule add sport 80 lookup 5
        rejected: '"sport" is not emulated'
      - run: ip rule add dport 80 lookup 5
        rejected: '"dport" is not emulated'
  - text: "`uidrange`"
    probes:
      - run: ip rule add uidrange 1-2 lookup 5
        rejected: '"uidrange" is not emulated'

ip route:
  - text: TCP metrics
    probes:
      - run: ip route add 10.9.0.0/24 dev eth0 initcwnd 10
        rejected: '"initcwnd" is not emulated'
  - text: "`mtu lock`"
    probes:
      - run: ip route add 10.9.1.0/24 dev eth0 mtu lock 1400
        rejected: '"lock" is not emulated'
  - text: table names from `rt_tables`
    probes:
      - run: >-
          mkdir -p /etc/iproute2 && echo 5 blue >> /etc/iproute2/rt_tables &&
          ip route add 10.9.2.0/24 dev eth0 table blue
        rejected: '"blue" is wrong: "table" value is invalid'

ip link, ip address:
  - text: Changing `arp` or `multicast`
    probes:
      - run: ip link add quiet0 type dummy && ip link set quiet0 multicast on
        rejected: changing "multicast" is not emulated
      - run: ip link add quiet1 type bridge && ip link set quiet1 arp off
        rejected: changing "arp" is not emulated
  - text: address labels, peers and lifetimes
    probes:
      - run: ip address add 10.9.3.1/24 dev eth0 label eth0:1
        rejected: an address label is not emulated
      - run: ip address add 10.9.4.1 peer 10.9.4.2 dev eth0
        rejected: '"peer" is not emulated'
      - run: ip address add 10.9.5.1/24 dev eth0 valid_lft 60 preferred_lft 60
        rejected: an address with a lifetime is not emulated

ip -j, ip monitor:
  - text: "`-j monitor`"
    probes:
      - run: timeout 1 ip -j monitor
        rejected: -json, -details or -statistics for "ip monitor" is not emulated

bridge:
  - text: VLANs
    probes:
      - run: bridge vlan show
        rejected: '"bridge vlan" is not emulated'
  - text: other port settings
    probes:
      - run: >-
          ip link add br5 type bridge && ip link add port5 type dummy &&
          ip link set port5 master br5 && bridge link set dev port5 learning off
        rejected: the bridge port setting "learning" is not emulated

flannel:
  - text: The udp, ipip and wireguard backends
    probes:
      - cluster: {network: {type: flannel, backend: udp}}
        rejected: "'udp' is not a supported flannel backend"
      - cluster: {network: {type: flannel, backend: ipip}}
        rejected: "'ipip' is not a supported flannel backend"
      - cluster: {network: {type: flannel, backend: wireguard}}
        rejected: "'wireguard' is not a supported flannel backend"
  - text: etcd v2
    untested: flannel has no setting for it; its release decides.
  - text: >-
      leases without etcd (`--kube-subnet-mgr` uses the Node's `podCIDR` and sets its annotations,
      but nodes read each other's leases in etcd)
    probes:
      - cluster: {network: flannel, systemPods: true}
        run: |
          set -e
          flag='{"op": "add", "path": "/spec/template/spec/containers/0/args/-", "value": "--kube-subnet-mgr"}'
          kubectl -n kube-flannel patch daemonset/kube-flannel-ds --type=json -p "[$flag]"
          kubectl -n kube-flannel rollout status daemonset/kube-flannel-ds --timeout=60s
          export ETCDCTL_ENDPOINTS=http://172.17.4.51:2379
          etcdctl del --prefix /coreos.com/network/subnets
          timeout 60 sh -c 'until etcdctl get --prefix --keys-only /coreos.com | grep subnets; do sleep 1; done'
        prints: /coreos.com/network/subnets/10.2.

Calico's felix:
  - text: Host endpoints (rejected), and thus preDNAT and doNotTrack
    probes:
      - run: calicoctl apply -f -
        stdin: |
          apiVersion: projectcalico.org/v3
          kind: HostEndpoint
          metadata: {name: unused}
          spec: {node: node-0, interfaceName: eth9}
        rejected: host endpoints are not emulated
      - run: calicoctl apply -f -
        stdin: |
          apiVersion: projectcalico.org/v3
          kind: GlobalNetworkPolicy
          metadata: {name: before-dnat}
          spec: {selector: has(unused), preDNAT: true, applyOnForward: true}
        warned: preDNAT policies act on host endpoints, which are not enforced
      - run: calicoctl apply -f -
        stdin: |
          apiVersion: projectcalico.org/v3
          kind: GlobalNetworkPolicy
          metadata: {name: untracked}
          spec: {selector: has(unused), doNotTrack: true, applyOnForward: true}
        warned: doNotTrack policies act on host endpoints, which are not enforced
  - text: "`http` and `services` in rules (rejected)"
    probes:
      - run: calicoctl apply -f -
        stdin: |
          apiVersion: projectcalico.org/v3
          kind: NetworkPolicy
          metadata: {name: methods}
          spec:
            selector: has(unused)
            ingress: [{action: Allow, http: {methods: [GET]}}]
        rejected: http needs Calico's application layer policy, which is not emulated
      - run: calicoctl apply -f -
        stdin: |
          apiVersion: projectcalico.org/v3
          kind: NetworkPolicy
          metadata: {name: services}
          spec:
            selector: has(unused)
            egress: [{action: Allow, destination: {services: {name: kubernetes}}}]
        rejected: destination.services is not emulated
  - text: eBPF
    probes:
      - run: calicoctl apply -f -
        stdin: |
          apiVersion: projectcalico.org/v3
          kind: FelixConfiguration
          metadata: {name: node.ebpf}
          spec: {bpfEnabled: true}
        warned: spec.bpfEnabled is not emulated
  - text: WireGuard
    probes:
      - run: calicoctl apply -f -
        stdin: |
          apiVersion: projectcalico.org/v3
          kind: FelixConfiguration
          metadata: {name: node.wireguard}
          spec: {wireguardEnabled: true}
        rejected: WireGuard is not emulated

Calico's IPAM and CNI plugin:
  - text: LoadBalancer addresses
    probes:
      - run: calicoctl apply -f -
        stdin: |
          apiVersion: projectcalico.org/v3
          kind: IPPool
          metadata: {name: services}
          spec: {cidr: 10.77.0.0/24, allowedUses: [LoadBalancer]}
        warned: the use LoadBalancer is not emulated
  - text: Windows
    untested: Nodes have no setting for their operating system.
  - text: address cool-down
    probes:
      - run: calicoctl apply -f -
        stdin: |
          apiVersion: projectcalico.org/v3
          kind: IPAMConfiguration
          metadata: {name: default}
          spec: {ipCooldownSeconds: 30}
        rejected: unknown field "spec.ipCooldownSeconds"

BGP (Calico's BIRD):
  - text: Confederations
    untested: &no_resource No resource of Calico configures it.
  - text: the VPN, EVPN and flowspec families
    untested: *no_resource
  - text: RFC 8950 next hops
    untested: *no_resource
  - text: BGP roles
    untested: *no_resource
  - text: TCP-AO
    untested: *no_resource

Gossip:
  - text: Balancing load across paths
    probes:
      - cluster: {network: {type: gossip, metric: load}}
        rejected: "network.metric: 'load' is not one of hops, latency"
  - text: sending compressed packets
    untested: The cluster file has no field for it.
  - text: serf's event handler scripts
    untested: They are options of `serf agent`, which users do not start.

Weave Net:
  - text: Protocol version 1
    probes:
      - cluster: {network: weave, nodes: 2}
        run: >-
          printf 'weave\001\001' | nc -w 2 172.17.4.201 6783 > /dev/null && journalctl -u weave
        prints: remote supports only protocol version 1, which is not implemented
  - text: the fast datapath
    probes:
      - cluster: {network: weave, nodes: 2}
        run: weave status connections
        prints: established sleeve
  - text: weaveDNS
    probes:
      - cluster: {network: weave, nodes: 2}
        run: weave report -f '{{.DNS}}'
        rejected: the report has no field ".DNS"

kube-proxy:
  - text: ipvs mode
    probes:
      - cluster: {kubeProxy: {mode: ipvs}}
        rejected: ipvs is not emulated
  - text: nfacct counters
    probes:
      - run: iptables -A INPUT -m nfacct --nfacct-name dropped
        rejected: the match nfacct is not emulated
  - text: "[SCTP packets](#objects-and-annotations-without-effect)"
    probes:
      - run: kubectl create -f -
        stdin: |
          apiVersion: v1
          kind: Service
          metadata: {name: sctp}
          spec: {ports: [{port: 9, protocol: SCTP}]}
        warned: protocol=SCTP is not emulated

Cluster DNS:
  - text: DNSSEC
    probes:
      - run: &coredns_log >-
          pod=$(kubectl create -f - -o name | grep pod/) &&
          kubectl wait $pod --for=jsonpath={.status.phase}=Failed && kubectl logs $pod
        stdin: |
          apiVersion: v1
          kind: ConfigMap
          metadata: {name: dnssec}
          data: {Corefile: "example.org {\n dnssec\n}"}
          ---
          apiVersion: v1
          kind: Pod
          metadata: {name: dnssec}
          spec:
            restartPolicy: Never
            volumes: [{name: config, configMap: {name: dnssec}}]
            containers:
              - name: coredns
                image: coredns/coredns
                args: [-conf, /etc/coredns/Corefile]
                volumeMounts: [{name: config, mountPath: /etc/coredns}]
        prints: plugin 'dnssec' is not emulated
  - text: zone transfers
    probes:
      - run: *coredns_log
        stdin: |
          apiVersion: v1
          kind: ConfigMap
          metadata: {name: transfer}
          data: {Corefile: "example.org {\n transfer {\n to *\n }\n}"}
          ---
          apiVersion: v1
          kind: Pod
          metadata: {name: transfer}
          spec:
            restartPolicy: Never
            volumes: [{name: config, configMap: {name: transfer}}]
            containers:
              - name: coredns
                image: coredns/coredns
                args: [-conf, /etc/coredns/Corefile]
                volumeMounts: [{name: config, mountPath: /etc/coredns}]
        prints: plugin 'transfer' is not emulated

API server:
  - text: >-
      A list with `resourceVersionMatch: Exact` reaches back only as far as a watch can; an older
      revision is `410 Gone`.
    probes:
      - run: kubectl get --raw '/api/v1/namespaces?resourceVersion=1&resourceVersionMatch=Exact'
        rejected: too old resource version

Authorization:
  - text: ABAC and webhook authorizers
    probes:
      - kubeadm: {kind: ClusterConfiguration, apiServer: {extraArgs: {authorization-mode: ABAC}}}
        warned: "apiServer.extraArgs.authorization-mode: not emulated"
      - kubeadm: {kind: ClusterConfiguration, apiServer: {extraArgs: {authorization-mode: Webhook}}}
        warned: "apiServer.extraArgs.authorization-mode: not emulated"
  - text: audit logs
    probes:
      - kubeadm: {kind: ClusterConfiguration, apiServer: {extraArgs: {audit-log-path: /audit.log}}}
        warned: "apiServer.extraArgs.audit-log-path: not emulated"
  - text: NodeRestriction's limits on labels and taints
    probes:
      - cluster: {rbac: true, kubelet: {maxPods: 1}}
        run: >-
          kubectl --as=system:node:node-0 --as-group=system:nodes
          label node node-0 node-restriction.kubernetes.io/trusted=yes
        prints: node/node-0 labeled

Controllers:
  - text: Autoscaling on custom or external metrics
    probes:
      - run: &autoscaler_status >-
          hpa=$(kubectl create -f - -o name) &&
          kubectl create deployment $(basename $hpa) --image=nginx &&
          kubectl wait $hpa --for=condition=ScalingActive=False --timeout=60s && kubectl get $hpa -o json
        stdin: |
          apiVersion: autoscaling/v2
          kind: HorizontalPodAutoscaler
          metadata: {name: custom}
          spec:
            maxReplicas: 2
            scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: custom}
            metrics:
              - type: Pods
                pods: {metric: {name: queue}, target: {type: AverageValue, averageValue: "1"}}
        prints: no custom metrics API
      - run: *autoscaler_status
        stdin: |
          apiVersion: autoscaling/v2
          kind: HorizontalPodAutoscaler
          metadata: {name: external}
          spec:
            maxReplicas: 2
            scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: external}
            metrics:
              - type: External
                external: {metric: {name: queue}, target: {type: Value, value: "1"}}
        prints: no external metrics API
  - text: routes other than HTTPRoute
    probes:
      - run: >-
          kubectl create -f - &&
          kubectl wait gateway/grpc --for=jsonpath={.status.listeners[0].name}=grpc &&
          kubectl get gateway/grpc -o json
        stdin: |
          apiVersion: gateway.networking.k8s.io/v1
          kind: Gateway
          metadata: {name: grpc}
          spec:
            gatewayClassName: podwire
            listeners:
              - {name: grpc, port: 80, protocol: HTTP, allowedRoutes: {kinds: [{kind: GRPCRoute}]}}
        prints: allowedRoutes.kinds has unsupported GRPCRoute

Scheduler:
  - text: Scheduling groups
    probes:
      - run: kubectl create --dry-run=server -f -
        stdin: |
          apiVersion: v1
          kind: Pod
          metadata: {name: grouped}
          spec:
            schedulingGroup: {podGroupName: workers}
            containers: [{name: web, image: nginx}]
        warned: unknown field "spec.schedulingGroup"
  - text: dynamic resource allocation
    probes:
      - run: kubectl create --dry-run=server -f -
        stdin: |
          apiVersion: v1
          kind: Pod
          metadata: {name: claiming}
          spec:
            resourceClaims: [{name: gpu, resourceClaimName: gpu}]
            containers: [{name: web, image: nginx}]
        warned: spec.resourceClaims is not emulated
  - text: extenders
    probes:
      - kubeadm: {kind: ClusterConfiguration, scheduler: {extraArgs: {config: /extenders.yaml}}}
        warned: "scheduler.extraArgs.config: not emulated"

kubelet:
  - text: Seeing the target's processes from a debug container that runs a real image
    untested: Real images do not run in virtual time.
  - text: rejecting a pod that names its node for `maxPods` or a taint
    probes:
      - cluster: {rbac: true, kubelet: {maxPods: 1}}
        run: >-
          kubectl create -f - &&
          kubectl wait pod/first pod/second --for=condition=Ready
        stdin: |
          apiVersion: v1
          kind: Pod
          metadata: {name: first}
          spec: {nodeName: node-0, containers: [{name: web, image: nginx}]}
          ---
          apiVersion: v1
          kind: Pod
          metadata: {name: second}
          spec: {nodeName: node-0, containers: [{name: web, image: nginx}]}
        prints: pod/second condition met
  - text: "[some fields](fields.md)"
    untested: That page is generated from a table that has its own tests.

etcd:
  - text: Clustering
    probes:
      - etcd: {name: a, initial-cluster: "a=http://127.0.0.1:2380,b=http://127.0.0.1:2381"}
        rejected: 2 members, but this etcd supports only one
