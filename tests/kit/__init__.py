"""Nodes, clusters, processes, waiting and images for the Python suites. Nothing here imports from a suite."""
