"""Let one test use several cores.  `fork_runner` runs its tasks in forked workers, and `obstacles` finds the reasons not to."""
