"""`beehive edge install` and `beehive edge uninstall`, which `install.sh` and `uninstall.sh` run too."""
