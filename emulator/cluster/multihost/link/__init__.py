"""The mutually authenticated TLS connection between two machines."""
