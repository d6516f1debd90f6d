"""Sequential models, as in Knossos: registers, queues, sets, locks, counters and key-value stores."""
