"""Gives each Node its ``spec.podCIDRs`` in a cluster whose pod network the user installs."""
