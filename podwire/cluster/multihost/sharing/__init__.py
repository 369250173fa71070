"""The status, faults and logs that the supervisors of all machines share."""
