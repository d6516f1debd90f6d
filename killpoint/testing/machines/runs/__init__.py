"""One machine in one run: its cluster, the log of its steps, the schedule that it follows, and its checks during recovery."""
