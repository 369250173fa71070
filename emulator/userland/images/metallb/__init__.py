"""The images of MetalLB, whose controller and speaker are built into the cluster."""
