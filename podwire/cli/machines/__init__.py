"""podwire machines: one cluster on many machines."""
