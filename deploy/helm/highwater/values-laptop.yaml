# Three small nodes on one host, for kind, minikube or Docker Desktop:
#
#   helm install highwater deploy/helm/highwater -f deploy/helm/highwater/values-laptop.yaml \
#     --set config.auth.anonymous=accepted
#
# storage.size is left alone: an upgrade cannot change it, and host-path volumes do not reserve it.
separateHosts: false
resources:
  requests: {cpu: 100m, memory: 256Mi}
  # The broker sizes its buffers by this limit.
  limits: {memory: 1Gi}
