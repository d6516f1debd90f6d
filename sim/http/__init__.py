"""`client.http`: the HTTP client of operations, which turns statuses and network errors into outcomes."""
