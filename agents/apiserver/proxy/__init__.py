"""Proxies to kubelets, pods and Services: logs, exec, attach, port-forward and HTTP."""
