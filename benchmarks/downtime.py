"""`make bench NAME=downtime`: run the three benchmarks of an upgrade's cost on a host. Each also runs by its name."""

from benchmarks import downtime_kubelet, downtime_many_files, downtime_with_data

if __name__ == "__main__":
    downtime_many_files.main()
    downtime_kubelet.main()
    downtime_with_data.main()
