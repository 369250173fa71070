"""Aggregates ClusterRoles from the roles that they select."""
