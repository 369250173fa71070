"""Builds the configuration of etcd, the control plane and the nodes from the plan."""
