"""The imitated programs of nodes and pods: shell, commands, DNS, servers and images.

- ``workloads/`` is the interface between a container and its program, and ``images/`` has one file
  for each built-in image.
- ``shell/`` has the commands of nodes and pods, and ``shell/changes/`` the journal of what they
  change.
- ``dns/`` has CoreDNS and the resolvers.  The other servers are ``nginx/``, ``redis/``,
  ``ingress/`` and ``gateway/``.
"""
