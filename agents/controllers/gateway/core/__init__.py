"""The decisions of the Gateway controller: ``proxies`` and ``status``."""
