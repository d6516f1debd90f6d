"""Use a plain, mutable class as a sequential model.

| module | job |
| --- | --- |
| `choices` | `any_value`, `any_of`, and the placeholder for a value that no reply has shown |
| `instances` | copy and compare the instances of a class |
| `references` | find the objects that the class's code names |
| `calls` | bind a call to a method, and name its refusals |
| `results` | match a method's result with a recorded one |
| `runs` | run a method, and detect a faulty model |
| `model` | the `Specification`, whose state is the set of possible instances |

`linearizability/plain_check.py` reaches the verdict.  Prior art: Lincheck, which also takes an ordinary class.
"""
