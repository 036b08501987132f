"""Stands in for a module that kafka-python's archive lacks: a broker that runs already needs nothing of it."""


class ExternalService:
    def __init__(self, host, port):
        self.host, self.port = host, port

    def open(self):
        pass

    def close(self):
        pass


class SpawnedService:
    """Only for brokers that the suite starts itself."""
