# Provides the DNS names that consumers connect to, such as nsqd-0.nsqd.nsq.svc. It includes
# unready pods, because an nsqd with a full disk rejects publishes but still delivers messages.
apiVersion: v1
kind: Service
metadata:
  name: nsqd
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: nsqd}
  ports:
    - {name: tcp, port: 4150}
    - {name: http, port: 4151}
---
# For publishers: publish:4150 and http://publish:4151 route to any nsqd that accepts messages.
apiVersion: v1
kind: Service
metadata:
  name: publish
spec:
  selector: {app: nsqd}
  ports:
    - {name: tcp, port: 4150}
    - {name: http, port: 4151}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: nsqd
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: nsqd}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: nsqd
spec:
  serviceName: nsqd
  replicas: 2
  podManagementPolicy: Parallel # the nsqds do not depend on each other
  selector:
    matchLabels: {app: nsqd}
  template:
    metadata:
      labels: {app: nsqd}
    spec:
      serviceAccountName: nsqd
      automountServiceAccountToken: true # for the preStop hook
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: nsqd}
      terminationGracePeriodSeconds: 90 # covers preStop, --drain-timeout and the final write to disk
      containers:
        - name: nsqd
          image: nsqraft
          imagePullPolicy: IfNotPresent
          command: [/nsqd]
          args:
            - --broadcast-address=$(POD_NAME).nsqd.$(POD_NAMESPACE).svc
            - --data-path=/data
            - --lookupd-tcp-address=nsqlookupd-0.nsqlookupd:4160
            - --lookupd-tcp-address=nsqlookupd-1.nsqlookupd:4160
            - --lookupd-tcp-address=nsqlookupd-2.nsqlookupd:4160
            # Sync each message to disk before acknowledging it. This is the default, and the flag
            # keeps it in effect after a rollback to 0.12.0.
            - --sync-every=1
            - --drain-timeout=60s
            - --failure-domain=$(NODE_NAME) # with message replication, place the replica on another node
            # The pods of these headless Services may drain this nsqd and browse its messages. The
            # preStop hook needs loopback.
            - --allow-config-from-cidr=127.0.0.0/8,nsqlookupd,nsqd,nsqadmin-pods
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: NODE_NAME
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
            - name: NSQ_LOOKUPD_HTTP_ADDRESSES # for nsqctl under kubectl exec
              value: nsqlookupd-0.nsqlookupd:4161,nsqlookupd-1.nsqlookupd:4161,nsqlookupd-2.nsqlookupd:4161
          ports:
            - {name: tcp, containerPort: 4150}
            - {name: http, containerPort: 4151}
          startupProbe: # allows five minutes to load the data directory
            httpGet: {path: /livez, port: http}
            periodSeconds: 1
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe: # ready while nsqd accepts messages, even if no nsqlookupd is reachable
            httpGet: {path: "/readyz?publish=true", port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            # The hook waits 5 s, until the Service stops routing here. On scale-down, it then
            # drains the nsqd. On a restart or eviction, the messages stay on the volume, and the
            # hook waits for pending replication.
            preStop:
              exec:
                command: [/nsqctl, nsqd, drain, --if-scaled-in, "127.0.0.1:4151"]
          resources:
            requests: {cpu: 250m, memory: 256Mi}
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
          requests: {storage: 10Gi}
