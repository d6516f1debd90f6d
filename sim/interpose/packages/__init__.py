"""The special cases for named packages: psycopg, NumPy, psutil, time-machine and uvloop, and the advice for servers that fork."""
