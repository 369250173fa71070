# The cluster file for compose.yaml: the machines of the Calico tutorial, on one network segment.
# To apply an edit to a running cluster, run "docker compose restart"; "up" does not notice it.
apiVersion: podwire.dev/v1alpha1
kind: Cluster
name: podwire
network: {podCIDR: 192.168.0.0/16}   # flannel, unless you add a type such as "type: calico"
serviceCIDR: 10.96.0.0/12
nodeNetwork: {cidr: 10.10.64.0/19, gateway: 10.10.64.1}
etcd: {ip: 10.10.64.51}
controlPlane: {ip: 10.10.64.101}
nodes:
  - {name: kube-0, ip: 10.10.68.222}
  - {name: kube-1, ip: 10.10.95.205}
