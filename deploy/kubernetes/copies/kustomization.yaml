# Enables message replication, which stores each message on two nsqds. Use it if volumes are lost
# with their node, or to scale down without leaving messages on unused volumes.
# docs/concepts/message-replication.md describes the costs.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet, name: nsqd}
    patch: |-
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --copies=2}
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --takeover-after=5s}
      # After SIGTERM, messages wait for the pod to return, because a failover moves them permanently.
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --takeover-after-stop=10m}
      # A restarted pod is ready before it is in sync. The preStop hook of the next pod waits for that,
      # but the hook of version 0.9.0 or earlier does not. This delay protects the rollouts of such pods.
      - {op: add, path: /spec/minReadySeconds, value: 30}
      # On scale-down, hand the remaining messages over to another nsqd.
      - {op: add, path: /spec/template/spec/containers/0/lifecycle/preStop/exec/command/-, value: --hand-over}
      # A hand-over lasts until the replica has imported and replicated the messages. This
      # --drain-timeout overrides the one in nsqd.yaml.
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --drain-timeout=4m}
      - {op: replace, path: /spec/template/spec/terminationGracePeriodSeconds, value: 300}
