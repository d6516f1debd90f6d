"""A job queue that posts each accepted payment to a ledger exactly once.

A producer gets a token from `auth` and submits a job to `api`. The API's outbox relays the job to `broker`.
A `worker` leases the job and posts it to `ledger`. Only the API checks tokens. The other ports belong on a private network.
"""
