"""HorizontalPodAutoscalers: scales workloads to their load."""
