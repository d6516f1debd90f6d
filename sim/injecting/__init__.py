"""The bookkeeping of faults, which simulated and real worlds share: targets, armed faults, their ends, and changes of membership."""
