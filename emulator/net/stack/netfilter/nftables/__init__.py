"""nftables, as far as kube-proxy uses it: a table's chains, sets and verdict maps.

``statements`` are what rules are made of, ``tables`` hold them, ``ruleset`` takes packets through
the base chains, and ``command`` is the program ``nft``.
"""
