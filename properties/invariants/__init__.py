"""Ready-made invariants of simulated runs: safety, recovery after faults, and key revocation."""
