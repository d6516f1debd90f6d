"""CivicTrust: a cluster that issues signed documents and records them in a replicated log.

The system has five parts, which `node.py` ties together:

- Raft (`model/raft`) replicates commands.
- The ledger (`ledger.py`, `timeline.py`) is the state machine, a pure function of the log.
- The store (`store.py`, `archive.py`, `copies.py`) keeps documents by digest on a majority of nodes.
- The transparency log (`model/transparency`) runs on its own host and returns a receipt for each digest.
- The keys (`keys.py`, `verification.py`) sign and verify documents.

Start with `document.py`, then read `ledger.py`, `node.py`, `intents.py` and `recovery.py`.  `disk_errors.py` and `damaged.py` handle
failing disks and corrupt logs.  `scenario.py`, the properties, the mutants and `drills/` connect the system to Killpoint.
"""
