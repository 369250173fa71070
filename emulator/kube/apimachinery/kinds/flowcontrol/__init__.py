"""The group ``flowcontrol.apiserver.k8s.io``, whose objects are only stored."""
