"""The Weave pod network, built on the mesh and its IPAM; may import other agents."""
