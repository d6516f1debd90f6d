"""The sections of a failure report: the causal past, crashes, races, steps, statements, shared state and notes."""
