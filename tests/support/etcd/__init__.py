"""Test support for etcd."""
