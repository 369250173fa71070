"""StatefulSets: pods with stable names and dedicated claims."""
