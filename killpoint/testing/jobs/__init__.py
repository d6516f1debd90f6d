"""Let one test use several cores.  `lookahead` runs its tasks in forked workers, and `obstacles` finds the reasons not to."""
