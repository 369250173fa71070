"""The hub's half for the API server: lists and watches from memory, all over one connection."""
