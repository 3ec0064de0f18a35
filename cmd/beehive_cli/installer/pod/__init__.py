"""What the Pod of the chart's DaemonSet has a host do: install the agent, join, and apply settings and units.

The Pod's own process (`shipping/launcher/pod.go`) starts this code in a transient unit, so that a change is finished or
undone even if the Pod is deleted meanwhile. Each run decides from what it finds on the host.
"""
