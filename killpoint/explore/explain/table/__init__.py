"""Record a traced replay as one table of typed events, each with its cause.

The story, the request trees and the questions select from such a table.  A subclass of the recorder adds the kinds of event that it needs.

| module | job |
| --- | --- |
| `events.py` | the table, and the types of its events |
| `recorder.py` | trace a replay, and give each event its time and its cause |
| `causes.py`, `messages.py` | know for which call or request a task works, and pair requests with their answers |
| `transfers.py` | group the sends of the trace, with their deliveries and drops |
| `errors.py` | record exceptions |
| `variables.py` | record changes and decisions |
| `functions.py` | record all of those, the functions and the outputs, as trees |
| `budget.py` | limit the work in a long run |
| `values.py`, `processes.py` | copy the values of calls, and receive the events of process hosts |
"""
