"""The decisions of the map's packet list.

``points`` names the places to capture at, ``neighbors`` knows the other end of a NIC's frames, and
``listing`` turns captured frames into the JSON that the page shows.
"""
