"""Nemeses: the named generators that draw the faults of a schedule and the calls around them.

`base` defines the `Nemesis` type and its combinators, `context` the state of the schedule being drawn, and `default` the mix that
a scenario gets unless it sets its own.  `killpoint.nemeses` is the public interface.
"""
