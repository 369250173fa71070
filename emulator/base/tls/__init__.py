"""Certificates, and TLS settings that several components share."""
