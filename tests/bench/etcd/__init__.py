"""Benchmarks of etcd."""
