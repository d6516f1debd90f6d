"""Try each single fault once, in a short run without noise.

In a schedule with many faults, a later restart often repairs the damage of an earlier fault.  The cases with one fault are few enough to
list, and a failure among them needs little shrinking.

| module | job |
| --- | --- |
| `cases` | each kind of fault on each host, and the long outages |
| `player` | the calls before, during and after a fault |
| `points` | the distinct injection points, with the crashes that a crash sweep would try there |
| `commits` | the points that follow a commit in a store |
| `requests` | the calls to stall, and the faults to repeat |
| `handshakes` | the starts and reconnects to stall |
| `periodic` | the places at which a background thread is held |
| `call_sites` | the send at which a fault is repeated |
| `survey` | the order of all those cases |
| `nemesis` | the entry point |
"""
