"""Looks up objects, pods, network namespaces and resolvers in the evidence."""
