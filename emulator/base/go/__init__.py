"""What imitated Go programs need from Go's standard library: booleans, durations and regexps."""
