"""Sets a Node's ``spec.podCIDRs`` under the real control plane; the built-in one has a hook."""
