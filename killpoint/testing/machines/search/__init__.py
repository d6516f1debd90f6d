"""The search of a machine: its settings, the division of its work, its batches and its counts."""
