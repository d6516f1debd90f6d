"""The simulated network: links between hosts, and the effects of faults on the messages that cross them."""
