"""Policies: disruption budgets, limit ranges, Pod Security Standards and resource quotas."""
