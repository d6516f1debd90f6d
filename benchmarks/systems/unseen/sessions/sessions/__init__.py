"""Signed shopping sessions with edge caches.

The origin stores the sessions. The authority signs their tokens. Edges cache sessions and public keys under read leases.
A change commits only after every lease on the old value has been returned or has expired.
"""
