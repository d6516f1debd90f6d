"""Write the files of schedules, and detect saved schedules that have gone stale."""
