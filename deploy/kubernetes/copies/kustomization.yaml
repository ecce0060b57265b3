# Enables message replication, which stores each message on two nsqds. Use it if volumes are lost
# with their node, or to scale down without leaving messages on unused volumes.
# docs/concepts/message-replication.md describes the costs.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet, name: nsqd}
    patch: |-
      # A publish needs two running nsqds, so a third one lets a pod restart. Run them on three nodes.
      - {op: replace, path: /spec/replicas, value: 3}
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --copies=2}
      # This is the default, and the flag keeps it in effect after a rollback to 0.12.0. With 1, an nsqd
      # without a replica acknowledges messages, which are lost if its volume is lost.
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --copies-required=2}
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --takeover-after=5s}
      # After SIGTERM, messages wait for the pod to return, because a failover moves them permanently.
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --takeover-after-stop=10m}
      # On scale-down, hand the remaining messages over to another nsqd.
      - {op: add, path: /spec/template/spec/containers/0/lifecycle/preStop/exec/command/-, value: --hand-over}
      # A hand-over lasts until the replica has imported and replicated the messages. This
      # --drain-timeout overrides the one in nsqd.yaml.
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --drain-timeout=4m}
      - {op: replace, path: /spec/template/spec/terminationGracePeriodSeconds, value: 300}
