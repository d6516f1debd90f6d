"""Follow each request of a run across tasks and hosts, as a distributed tracer does.

| module | job |
| --- | --- |
| `span.py` | the node of a tree |
| `messages.py` | pair requests with their answers |
| `causes.py` | know for which call or request the running task works |
| `recorder.py` | add the functions, changes and disk operations to their causes |
| `choice.py` | choose the trees that concern a failure |
| `rows.py` | format trees, in full or with one row per request |
"""
