"""jq: its command line, input and output; libjq evaluates the filter."""
