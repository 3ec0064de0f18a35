"""KubeEdge's older version of the jobs, and the conversion to and from the stored version."""
