# Enables message replication, which stores each message on two nsqds. Use it if volumes are lost
# with their node, or to scale down without leaving messages on unused volumes.
# docs/copies.md describes the costs.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet, name: nsqd}
    patch: |-
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --copies=2}
      # On scale-down, hand the remaining messages over to another nsqd.
      - {op: add, path: /spec/template/spec/containers/0/lifecycle/preStop/exec/command/-, value: --hand-over}
