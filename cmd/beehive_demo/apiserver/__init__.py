"""A small in-memory Kubernetes API server that implements only what Beehive and kubectl use.

Start it with ``python -m beehive_demo.apiserver``, or use ``server.Server`` in a program. It passes the same
contract tests as kube-apiserver (``tests/support/contracts/kubernetes.py``). It deliberately omits multiple versions of
a custom resource and their conversion, admission webhooks, authorization, field ownership in server-side apply,
protobuf and persistence.
"""
