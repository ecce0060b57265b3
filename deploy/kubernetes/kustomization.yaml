# A cluster of three nsqlookupds, with nsqds and nsqadmin. See docs/getting-started/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: nsq
images:
  - name: nsqraft # set newName and newTag to an image that your nodes can pull
    newName: nsqraft
    newTag: latest
replicas:
  - name: nsqd
    count: 2
resources:
  - nsqlookupd.yaml
  - nsqd.yaml
  - nsqadmin.yaml
  - network.yaml
  - account.yaml
components:
#  - copies # message replication: stores each message on two nsqds
#  - tls # requires TLS and client certificates for the nsqds
