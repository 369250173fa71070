"""kind's cluster configuration (``kind.x-k8s.io/v1alpha4``); all of this is pure.

``decoder`` and ``validation`` accept what kind accepts, ``kubeadm`` reads the patches, and
``translation`` writes the cluster file of an equivalent Podwire cluster.
"""
