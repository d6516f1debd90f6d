"""Remove one safeguard at a time from the hosts' code, to find out what a passing test really checks.

This is mutation testing (DeMillo, Lipton and Sayward, 1978), limited to the code that exists because of faults and concurrency.

1. `sources` reads the program's files, and `finder` lists their safeguards.  Each has edits that mark its use, and edits that remove it.
2. `study` runs the search once with the marks.  `usage` derives from them which schedules needed which safeguard.
3. `study` replays those schedules without the safeguard, and then draws new ones.  `jobs` does each step in a new process,
   which `runner` starts on this machine, or `cluster` on others.  `serial` repeats a failure without faults or overlap.
4. `remedies` names the part that the test probably lacks, and `progress` keeps the results of an interrupted command.
"""
