"""Runs as tables: `killpoint.sample`.  `docs/how-to/analyze-runs.md` is the manual.

=============  ==============================================================
load           a steady client load in place of a schedule's calls
plan           the schedule and the table rows for each run number
execution      running those numbers, in this process or in forked ones
progress       the progress line, in a terminal or a notebook
result         `Sample`: the data frames, and the way back to each `Run`
sampling       `sample`, which joins these parts
=============  ==============================================================
"""
