"""What else belongs to a process: its clocks, identity, limits, signals, locks and logging, and the features that it lacks."""
