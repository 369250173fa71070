"""The CNI plugin's configuration, and the links and routes it creates (pure)."""
