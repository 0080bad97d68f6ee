"""Nodes, processes, waiting and images for the Python suites."""
