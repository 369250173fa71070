"""What a separately started node prints in addition to the log of every node.

- ``protocol_log`` prints the events that the pod network reports (``pod_network/protocol.py``).
- ``packet_log`` prints the first packet of each flow.
- ``limited_log`` limits the rate of both, and escapes their text.
"""
