"""Access to the host, with a folder for each subject. `host.py` assembles the parts from the settings.

`patch_child.py` and `process_supervisor.py` run as child processes. They must keep their names, because an older
Beehive that is still running may start them from a newer program file.
"""
