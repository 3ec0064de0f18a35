"""Convert what earlier releases have stored in the cluster into today's shapes, so that no other code knows them.

Nothing here writes an old shape. `modules.upgrader.earlier` does the same for a host's files.
"""
