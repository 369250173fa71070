"""nftables, as far as kube-proxy uses it: a table's chains, sets and verdict maps.

``statements`` defines the parts of rules, ``tables`` stores them, ``ruleset`` evaluates the base
chains, and ``command`` implements ``nft``.
"""
