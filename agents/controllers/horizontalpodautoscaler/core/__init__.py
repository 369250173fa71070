"""Computes the desired replicas of an autoscaler, and when to scale; pure.

Source: k8s.io/kubernetes/pkg/controller/podautoscaler.
"""
