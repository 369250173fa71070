"""Reading and writing files: atomic replacement, text encodings, YAML and caches."""
