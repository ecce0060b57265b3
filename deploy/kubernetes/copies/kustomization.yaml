# Enables message replication, which stores each message on two nsqds. Use it if volumes are lost
# with their node, or to scale down without leaving messages on unused volumes.
# docs/copies.md describes the costs.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - account.yaml
patches:
  - target: {kind: StatefulSet, name: nsqd}
    patch: |-
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --copies=2}
      - op: replace # on scale-down, hand the messages to another nsqd; on restart, keep them on the volume
        path: /spec/template/spec/containers/0/lifecycle/preStop
        value:
          exec:
            command: [/nsqctl, nsqd, drain, --hand-over, --if-scaled-in, "127.0.0.1:4151"]
      - {op: add, path: /spec/template/spec/serviceAccountName, value: nsqd}
      - {op: replace, path: /spec/template/spec/automountServiceAccountToken, value: true}
