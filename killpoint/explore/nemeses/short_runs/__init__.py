"""Play short runs with one or two outages on one key, in which each step waits for the one before it.

Most failures need at most three events in the right order (Yuan et al. 2014).  Calls that are placed by the clock seldom have that order,
because a call that meets an outage takes seconds.  No wait here is a constant: each ends at an event, or follows from a measurement.

| module | job |
| --- | --- |
| `sites` | the sites that are new in a run |
| `timers` | the lengths and lifetimes of timers |
| `caller` | the calls on one key |
| `measurement` | the reactions to each call and to each host's outage |
| `outages` | the outages that the mix allows |
| `plans` | the choices of a run |
| `order` | the list of plans |
| `player` | the steps of a plan |
| `nemesis` | the entry point |
"""
