# A cluster of three nsqlookupds, with nsqds and nsqadmin. See docs/getting-started/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: nsq
images:
  - name: nsqraft # set newName and newTag to an image that your nodes can pull
    newName: nsqraft
    newTag: latest
# The default is two nsqds, or three with the component copies. That component needs at least three,
# because two nsqds refuse all publishes while one restarts.
# replicas:
#   - {name: nsqd, count: 4}
resources:
  - nsqlookupd.yaml
  - nsqd.yaml
  - nsqadmin.yaml
  - network.yaml
  - account.yaml
components:
#  - copies # message replication: stores each message on two nsqds
#  - tls # requires TLS and client certificates for the nsqds
