"""The parts of a machine other than its disk and network: clocks, entropy and memory."""
