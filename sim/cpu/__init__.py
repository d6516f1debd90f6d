"""How a machine uses its processor: the order of its tasks, and the time that blocking calls and starvation take."""
