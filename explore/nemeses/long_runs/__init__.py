"""Long runs: a nemesis for bugs behind thresholds, such as an eviction after a minute or a compaction after 1,000 entries.

It draws a schedule by running it, because only the run shows how many calls and seconds fit into a budget of work.

| module | job |
| --- | --- |
| `rounds` | the order of ageing, outages and the faults that expose their damage |
| `traffic` | the loads |
| `nemesis` | the entry points, the budget, and the time to catch up |
"""
