"""Compares generated patches and field managers with the real kube-apiserver."""
