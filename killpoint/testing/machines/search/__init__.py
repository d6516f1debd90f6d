"""The search of a machine: its settings, the division of its work, its runs and its counts."""
