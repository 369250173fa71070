"""The kubelet's HTTP API: logs, exec, attach, port forwarding and proxies."""
