"""The sections of a failure report: the causal past, crashes, races, statements, shared state and notes."""
