"""`beehive edge install` and `beehive edge uninstall`, which `install.sh` and `uninstall.sh` run too.

`pod/` does the same for the Pod of the chart's DaemonSet.
"""
