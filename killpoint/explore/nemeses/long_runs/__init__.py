"""Long runs: a nemesis for bugs behind thresholds, such as an eviction after a minute or a compaction after 1,000 entries.

It draws a schedule by running it, because only the run shows how many calls and seconds fit into a budget of work.

| module | job |
| --- | --- |
| `plans` | the choice and order of rounds |
| `rounds` | ageing, outages and the faults that expose their damage |
| `transfers` | the faults that interrupt a host's catching up |
| `traffic` | the loads |
| `nemesis` | the entry points, the budget, and the time to catch up |
"""
