"""Runs a test's servers, clients and programs in the network of a pod."""
