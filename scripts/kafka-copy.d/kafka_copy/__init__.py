"""Copies topics, events and committed offsets between clusters that serve the Kafka protocol."""
