"""`make bench NAME=kubeedge`: compare Beehive with KubeEdge, on a fleet and on one host. Each also runs by its name.

It needs root, and `KUBEEDGE_BIN` and `KUBEEDGE_CRDS` as the tests do. The first must also hold
`v1.23.1/controllermanager`.
"""

from benchmarks import kubeedge_fleet, kubeedge_host

if __name__ == "__main__":
    kubeedge_host.main()
    kubeedge_fleet.main()
