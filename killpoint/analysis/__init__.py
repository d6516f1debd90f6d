"""Runs as tables: `killpoint.sample`, and the tables of a single `Run`.  `docs/how-to/analyze-runs.md` is the manual.

=============  ==============================================================
run_tables     operations, faults, verdicts and trace of one run
failovers      the intervals of a run in which no host worked as the leader
load           a steady client load in place of a schedule's calls
plan           the schedule and the table rows for each run number
workers        running those numbers, in this process or in forked ones
progress       the progress line, in a terminal or a notebook
result         `Sample`: the data frames, and the way back to each `Run`
sampling       `sample`, which joins these parts
=============  ==============================================================
"""
