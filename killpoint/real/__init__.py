"""Run a scenario's programs unchanged on the operating system's processes, sockets and files, behind the simulator's `Host` protocol.

A real run uses the same schedules, faults and checkers as a simulated run, so it tests how faithful the simulation is.  Start with
`run.py`.
"""
