"""Placeholders for the images of MetalLB, which is built into the cluster."""
