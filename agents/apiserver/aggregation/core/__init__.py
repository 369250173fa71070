"""Logic of the aggregation layer, without I/O."""
