"""CronJobs: creates Jobs on a schedule."""
