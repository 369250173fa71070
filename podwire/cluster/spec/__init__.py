"""The cluster file, its validation, and the addresses planned from it.

``options`` holds the text of a file and what overrides it, and ``request`` stores both.
``cluster_file`` validates them into a ``ClusterSpec``; most other modules read one group of fields
for it through ``fields``, and ``conflicts`` checks the groups against each other.  From a spec,
``default_topology`` derives the emulated network, and ``plan`` the real addresses and files.

``schema`` generates the JSON Schema from the readers and ``field_descriptions``.  ``fabric`` reads
routed networks, and ``kind_config`` and ``other_tools`` translate the files of kind and k3d.
"""
