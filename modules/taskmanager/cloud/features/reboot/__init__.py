"""Keep a host that needs or allows no reboot from being cordoned and drained."""
