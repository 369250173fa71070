"""Real container images: formats, registry client and the local image store."""
