"""Plan the switches between threads: survey what the threads do, and choose where to preempt them."""
