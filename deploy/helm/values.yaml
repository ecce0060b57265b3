# The values of the chart. docs/getting-started/kubernetes.md is the guide. Unknown keys are errors.
# A key that also exists in the upstream NSQ chart has the same meaning here.

# The prefix of all object names. It defaults to the release name. A release name that has a dot,
# starts with a digit or exceeds 41 characters is shortened and gets a hash. Do not change the prefix
# of a running release: the renamed pods would start with new, empty volumes.
fullnameOverride: ""

# No registry has this image. Build it, and push it to your registry or import it on each node.
image:
  repository: nsqraft
  tag: latest # or TAG@sha256:DIGEST; pods are replaced only if this text changes
  pullPolicy: IfNotPresent
imagePullSecrets: [] # such as [{name: registry}]

# The members of the Raft cluster. Kubernetes does not replace their pods after a change.
# Run deploy/kubernetes/rollout.sh, which keeps the quorum.
nsqlookupd:
  # 1, 3, 5 or 7. An even count tolerates no more failures than the odd count below it. With 1,
  # lookups fail during each restart. The members are spread evenly over the nodes that accept them.
  replicaCount: 3
  # Set this when you raise replicaCount, and keep it. Empty members then join the running cluster,
  # and never form a new one, so it must be false for the first installation.
  join: false
  # To lower replicaCount, first remove the highest-numbered members with "nsqctl cluster remove".
  # Then confirm that by setting this to the previous count. "helm install" and "helm upgrade" refuse
  # a lower count without it. "helm template" and "helm rollback" cannot check it.
  shrinkFrom: 0
  # Without roles, only the release's own pods may store replicas, set policies and use the audit log.
  # List further networks and host names here, such as those of sidecar nsqds with replication.
  allowConfigFromCIDRs: []
  image:
    tag: "" # overrides image.tag, to upgrade the members before the nsqds
  persistence: # fixed after the installation; the guide explains how to grow a volume
    size: 1Gi
    storageClass: "" # the cluster's default; "-" disables dynamic provisioning
    accessModes: [ReadWriteOnce]
  podDisruptionBudget: # always created, because rollout.sh depends on it
    maxUnavailable: 1 # must leave a quorum
  networkPolicy:
    enabled: true # only members may reach the Raft port
  # The remaining keys also exist for nsqd and nsqadmin.
  extraArgs: [] # such as [--log-level=warn]; Kubernetes expands $(VARIABLE)
  extraEnv: [] # Kubernetes EnvVar objects; use them for flags that hold secrets
  resources:
    requests: {cpu: 100m, memory: 128Mi}
  podSecurityContext: # set a key to null to remove it
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  podAnnotations: {}
  podLabels: {}
  priorityClassName: ""
  serviceAccountName: "" # an existing service account
  nodeSelector: {}
  tolerations: []
  affinity: {}

nsqd:
  enabled: true # disable it if all nsqds run elsewhere, for example as sidecars
  # The default is 2, or 3 with replication, so that two nsqds can replicate while the third restarts.
  # replicaCount: 3
  # How long a pod drains on scale-down. Its remaining messages then stay on its volume until you
  # scale up. With replication, replication.handOverTimeoutSeconds applies instead.
  drainTimeoutSeconds: 60
  # Further networks and host names that may drain nsqds and browse their messages. Loopback and the
  # release's own pods always may.
  allowConfigFromCIDRs: []
  persistence: # fixed after the installation; the guide explains how to grow a volume
    enabled: true # without a volume, each upgrade or eviction deletes the pod's queued messages
    size: 10Gi
    storageClass: ""
    accessModes: [ReadWriteOnce]
  podDisruptionBudget:
    enabled: true
    maxUnavailable: 1 # with replication.required, publishes need two running nsqds
  service: # the Service PREFIX-publish
    type: ClusterIP
    annotations: {}
  extraArgs: []
  extraEnv: []
  resources:
    requests: {cpu: 250m, memory: 256Mi}
  podSecurityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  podAnnotations: {}
  podLabels: {}
  priorityClassName: ""
  # By default, the chart creates an account. Either account may read the nsqd StatefulSet, so that
  # the preStop hook can distinguish a scale-down from a restart.
  serviceAccountName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}

nsqadmin:
  enabled: true
  replicaCount: 1
  # A Secret whose key users.toml is nsqadmin's --auth-file. Without it, every client that can reach
  # nsqadmin can empty and delete topics, and only kubectl port-forward has full access. nsqadmin
  # serves plain HTTP, so expose it only through an HTTPS proxy.
  usersSecret: ""
  service:
    type: ClusterIP
    port: 4171
    annotations: {}
  extraArgs: []
  extraEnv: []
  resources:
    requests: {cpu: 50m, memory: 64Mi}
  podSecurityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  podAnnotations: {}
  podLabels: {}
  priorityClassName: ""
  serviceAccountName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}

# Message replication stores each message on two nsqds. A pod's node is its --failure-domain, so run
# the nsqds on three nodes. With two nodes, both copies of a message can be on one while a pod restarts.
replication:
  enabled: false
  # Fail a publish that cannot be replicated (--copies-required=2). With only two nsqds, all
  # publishes fail while one restarts. false sets --copies-required=1: an nsqd without a replica then
  # acknowledges messages, which are lost if its volume is lost.
  required: true
  # How long after a crash or partition the replica delivers the messages (--takeover-after).
  # "0" disables automatic failover, also after a stop.
  failoverDelay: 5s
  # The delay for a pod that stopped gracefully (--takeover-after-stop). The pod's messages wait for
  # its return. Keep it longer than a restart or rescheduling, because a failover moves them permanently.
  # nsqd uses failoverDelay if that is longer, or if this is "". "0" disables the failover after a stop.
  failoverDelayAfterStop: 10m
  # How long a pod may take to hand its messages over on scale-down. An evicted pod waits up to 30 s
  # longer for pending replication. Raise it for a backlog of several gigabytes.
  handOverTimeoutSeconds: 240

# The names of existing Secrets with the keys tls.crt, tls.key and ca.crt, as cert-manager creates
# them. The daemons reload a changed Secret without a restart. The certificates of the members and
# the nsqds need both server and client usage. The probes continue to use plain HTTP.
tls:
  # Requires TLS on all ports of the members. The certificate needs the names PREFIX-lookup, and for
  # each member PREFIX-nsqlookupd-N.PREFIX-nsqlookupd, all with and without the suffix .NAMESPACE.svc.
  nsqlookupdSecret: ""
  # Requires TLS and a client certificate from all clients of the nsqds. The certificate needs the
  # names PREFIX-publish, PREFIX-publish.NAMESPACE.svc, 127.0.0.1, localhost, and for each nsqd
  # PREFIX-nsqd-N.PREFIX-nsqd.NAMESPACE.svc.
  nsqdSecret: ""
  # nsqadmin's client certificate. With roles, it needs the role admin.
  nsqadminSecret: ""
  # The client certificate of nsqctl in the nsqd pods, for the preStop hook and kubectl exec. It
  # defaults to nsqdSecret. With roles, it needs the role admin, so access to an nsqd pod grants that role.
  nsqctlSecret: ""
  # The client certificate of Prometheus. With roles, it needs the role viewer.
  prometheusSecret: ""
  # Pods with and without TLS cannot communicate. Unless this is true, "helm upgrade" refuses to add or
  # remove nsqlookupdSecret, or nsqdSecret with replication.required. After that upgrade, delete all
  # nsqlookupd and nsqd pods at once. Lookups and publishes fail until they have restarted.
  acceptDowntime: false

roles:
  # A Secret whose key users.toml is the --auth-file of the members and the nsqds. It must give the
  # members' certificate the role member, and the nsqds' certificate the role nsqd.
  secret: ""

# The daemons always serve /metrics. The first two objects require the Prometheus Operator.
metrics:
  serviceMonitor: # scrapes the members and the nsqds, with the job names that the alerts expect
    enabled: false
    interval: 30s
    scrapeTimeout: ""
    labels: {} # the labels by which your Prometheus selects ServiceMonitors
    relabelings: []
    metricRelabelings: []
  prometheusRule: # the alerts cover all releases that a Prometheus scrapes, so enable them in only one
    enabled: false
    labels: {}
  dashboard: # a ConfigMap for Grafana's dashboard sidecar; enable it in only one release
    enabled: false
    labels: {grafana_dashboard: "1"}
