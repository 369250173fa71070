"""The aggregation layer: proxies API groups to extension servers, like kube-aggregator."""
