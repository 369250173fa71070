"""ip, with one module for each object, such as ``ip route``."""
