"""What imitated Go programs need from Go's libraries: booleans, durations, flags and regexps."""
