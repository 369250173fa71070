"""End-to-end tests of etcd."""
