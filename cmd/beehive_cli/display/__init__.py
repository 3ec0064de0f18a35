"""What the commands share for printing: tables, times, problems and waits."""
