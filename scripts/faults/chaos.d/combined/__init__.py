"""The combined chaos workload: all features at once, checked against a ledger outside the broker.

To add a feature, write a subclass of `feature.Feature` and list it in `workload.Workload`.
"""
