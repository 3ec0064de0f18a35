"""The host's side of an ImagePrePullJob. `cri` needs grpclib, so it is imported only when a step runs."""
