"""The servers that the real kube-apiserver calls, in a cluster with ``--kubernetes``.

``token_webhook.py`` verifies the nodes' tokens, and ``egress.py`` opens connections into the
emulated network.  ``extensions/`` adds the pod network's kinds, metrics, and Podwire's validation
and warnings.
"""
