"""Binds PersistentVolumeClaims to volumes, and provisions volumes for the default StorageClass."""
