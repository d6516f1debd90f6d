"""Statehouse: a daemon that durably stores versioned records, with transactions and their full history.

Read `engine` first, which is the interface that the server uses.  `records` and `transactions` hold its logic without I/O.  `storage`
defines how it persists data.
"""
