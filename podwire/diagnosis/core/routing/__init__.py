"""Explains why nodes do not reach each other, with a list of ``Obstacle`` values.

``survey.py``, one level up, calls these modules in order.  Some read faults directly from the
evidence:

- ``machines``: machines and servers that are down or slow.
- ``interfaces``: interfaces that are down, or have no address or no carrier.
- ``links``: links that are cut or impaired.
- ``firewalls``: rules that block what the daemons need.
- ``control_plane``: programs of a real control plane that have exited or are frozen.
- ``daemons``: daemons that are stopped, slow or without a pod.
- ``settings``: settings of the pod network that cannot work; ``lost_paths`` blames a change
  instead of the choice of an interface that has worked.
- ``sandboxes``: pods that get no network.

The others examine what may be only a consequence.  They get the obstacles that are known so far, as
``roots``, and return new obstacles only for what none of the roots explains:

- ``mismatches``: routes, devices and rules that a daemon wants and the kernel lacks.
- ``membership``: nodes that are missing from each other's member lists.
- ``subnets``: nodes that share a pod subnet.
- ``link_reports``: links that a routing daemon reports as broken.
- ``sessions``: BGP and other sessions that are down.

``relays`` corrects the rank of a failed daemon that a detour needs.  ``deviations`` describes wrong
kernel state, and ``detours`` the relays around a broken link.  ``avoided_links`` finds the faults
that a probe's detour avoids.  ``registrations`` finds the running nodes without a Node object, and
``installation`` what an absent pod network lacks.  ``relevance`` decides which differences of a
kernel are only notes.
"""
