"""Turns the state of a cluster into a picture and its panels, without I/O.

The input is a ``Snapshot`` of the cluster and one viewer's ``View`` (both in ``snapshot``).  The
output is a *frame* (``frame``): the JSON that the viewer's page shows.  Everything on the map has a
*key*, such as ``pod/default/web``, by which the picture, the panels and the page refer to it.

    scene/                  the picture
    probe/                  the path of a trace, drawn over the picture
    details, actions        the tables and buttons of the selected key
    changes, events         what differs between two snapshots, and the log of it
    timers                  the countdowns that decide what happens next
    conversations, traffic  the nodes' packet counts, and the rates of flows
    effects                 the findings about pods that fail because of another fault
    last_known              the findings and subnets that outlast an outage
    pace, schedule          when the cluster is polled

Only ``events``, ``lateness``, ``traffic`` and ``schedule`` keep state between polls.
"""
