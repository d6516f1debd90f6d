"""What a run leaves behind: its history, trace, log lines and digest, and the monitors that check the history."""
