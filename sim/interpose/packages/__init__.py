"""The special cases for named packages, such as psycopg, NumPy and anyio, and the advice for servers that fork."""
