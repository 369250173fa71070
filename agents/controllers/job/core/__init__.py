"""Computes the desired pods and status of a Job; pure.

Source: k8s.io/kubernetes/pkg/controller/job.
"""
