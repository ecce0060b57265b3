# Provides the DNS names of the members, such as nsqlookupd-0.nsqlookupd. It includes unready
# pods, because members must reach each other to become ready and to regain a quorum.
apiVersion: v1
kind: Service
metadata:
  name: nsqlookupd
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: nsqlookupd}
  ports:
    - {name: tcp, port: 4160}
    - {name: http, port: 4161}
    - {name: raft, port: 4162}
---
# For clients that accept only one address: http://lookup:4161 routes to any ready member.
apiVersion: v1
kind: Service
metadata:
  name: lookup
spec:
  selector: {app: nsqlookupd}
  ports:
    - {name: http, port: 4161}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: nsqlookupd
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: nsqlookupd}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: nsqlookupd
spec:
  serviceName: nsqlookupd
  replicas: 3
  podManagementPolicy: Parallel # the first member cannot become ready without the others
  # A rolling update ignores the disruption budget, and would restart a member while another is
  # down. rollout.sh replaces the pods instead.
  updateStrategy:
    type: OnDelete
    rollingUpdate: null # removes the default from an existing StatefulSet
  selector:
    matchLabels: {app: nsqlookupd}
  template:
    metadata:
      labels: {app: nsqlookupd}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints: # spread the members, so that losing a node loses only one
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor # a tainted node would count as empty, and limit the others to one member
          labelSelector:
            matchLabels: {app: nsqlookupd}
      terminationGracePeriodSeconds: 60
      containers:
        - name: nsqlookupd
          image: nsqraft
          imagePullPolicy: IfNotPresent
          command: [/nsqlookupd]
          args: # --node-id defaults to the pod's name
            - --broadcast-address=$(POD_NAME).nsqlookupd.$(POD_NAMESPACE).svc # nsqds in other namespaces connect to this name
            - --data-path=/data
            - --initial-cluster=nsqlookupd-0=nsqlookupd-0.nsqlookupd:4162,nsqlookupd-1=nsqlookupd-1.nsqlookupd:4162,nsqlookupd-2=nsqlookupd-2.nsqlookupd:4162
            # The pods of these headless Services may join, store replicas, set policies and use the audit log.
            - --allow-config-from-cidr=nsqlookupd,nsqd,nsqadmin-pods
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
          ports:
            - {name: tcp, containerPort: 4160}
            - {name: http, containerPort: 4161}
            - {name: raft, containerPort: 4162}
          startupProbe: # allows five minutes to load the Raft log
            httpGet: {path: /livez, port: http}
            periodSeconds: 1
            failureThreshold: 300
          livenessProbe: # not /readyz: a member without a quorum still serves lookups, and a restart does not help
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe: # the member is a voter and has caught up, so the next member can restart
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop: # keep serving until the Service stops routing here
              sleep: {seconds: 5}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
