"""The director: a nemesis that draws its actions while the run proceeds.

Most deep bugs share one shape.  A bare majority does very little, the excluded host returns, and the one shared host restarts.  A schedule
that is drawn beforehand meets each of these relations only by chance.  The director watches the run, so it meets them on purpose.

| module | job |
| --- | --- |
| `phases` | the order of hand-overs, reads and writes |
| `hand_overs`, `allowed_faults` | which hosts are excluded and restarted, and by which faults |
| `calls` | operations, keys and outcomes |
| `milestones`, `interruptions` | the milestones of an unknown protocol, and faults between them |
| `tuning`, `style` | all probabilities and times with their reasons, and those that one run draws |
| `live_run` | recording the director's moves as ordinary actions |
| `nemesis` | the entry points |
"""
