"""Encodings: bbolt files, CRC-32C, JSON and protobuf."""
