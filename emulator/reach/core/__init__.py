"""Plans the probes of ``podwire reach``, and turns their results into a report."""
