"""Calico's operator, which translates an Installation into IPPools and the DaemonSet calico-node.

It is the program of the image ``tigera/operator``, so it runs in that pod, with the pod's service
account.  Source of its behavior: tigera/operator v1.42, pkg/controller.
"""
