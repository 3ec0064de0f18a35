"""Gets verified programs and images onto the host, before anything is changed."""
