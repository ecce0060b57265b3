{{- /* deploy/kubernetes/nsqd.yaml gives the reasons for the settings. A test compares the two. */ -}}
{{- if .Values.nsqd.enabled }}
{{- $name := printf "%s-nsqd" (include "nsqraft.prefix" .) }}
{{- $this := list . "nsqd" }}
{{- $values := .Values.nsqd }}
{{- $replication := .Values.replication }}
{{- $account := $values.serviceAccountName | default $name }}
{{- $secrets := dict "tls" .Values.tls.nsqdSecret "nsqctl-tls" .Values.tls.nsqctlSecret "roles" .Values.roles.secret }}
{{- $drain := $replication.enabled | ternary $replication.handOverTimeoutSeconds $values.drainTimeoutSeconds | int }}
{{- $hosts := list "127.0.0.0/8" }}
{{- /* While only the members are upgraded, the nsqds may run 0.12.0, which rejects host names. */}}
{{- if has (dig "image" "tag" "" .Values.nsqlookupd | default "") (list "" .Values.image.tag) }}
{{- $hosts = append $hosts (include "nsqraft.ownHosts" .) }}
{{- end }}
apiVersion: v1
kind: Service
metadata: {{- include "nsqraft.metadata" $this | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
  ports:
    - {name: tcp, port: 4150}
    - {name: http, port: 4151}
    {{- if $secrets.tls }}
    - {name: https, port: 4152}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata: {{- include "nsqraft.metadata" (list . "publish") | nindent 2 }}
  {{- with $values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ $values.service.type }}
  selector: {app: {{ $name }}}
  ports:
    - {name: tcp, port: 4150}
    - {name: http, port: 4151}
    {{- if $secrets.tls }}
    - {name: https, port: 4152}
    {{- end }}
{{- if $values.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "nsqraft.metadata" $this | nindent 2 }}
spec:
  maxUnavailable: {{ int $values.podDisruptionBudget.maxUnavailable }}
  selector:
    matchLabels: {app: {{ $name }}}
{{- end }}
{{- if not $values.serviceAccountName }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "nsqraft.metadata" $this | nindent 2 }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "nsqraft.metadata" $this | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "nsqraft.metadata" $this | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ quote $account }}, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "nsqraft.metadata" $this | nindent 2 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ include "nsqraft.nsqdCount" . }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata: {{- include "nsqraft.podMetadata" $this | nindent 6 }}
    spec:
      {{- include "nsqraft.pod" $this | nindent 6 }}
      serviceAccountName: {{ quote $account }}
      automountServiceAccountToken: true
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: {{ $name }}}
      terminationGracePeriodSeconds: {{ $replication.enabled | ternary 60 30 | add $drain }}
      containers:
        - {{ include "nsqraft.container" $this | indent 10 | trim }}
          args:
            - --broadcast-address=$(POD_NAME).{{ $name }}.$(POD_NAMESPACE).svc
            - --data-path=/data
            {{- range include "nsqraft.members" . | splitList " " }}
            - --lookupd-tcp-address={{ . }}:4160
            {{- end }}
            - --sync-every=1
            - --drain-timeout={{ $drain }}s
            - --failure-domain=$(NODE_NAME)
            - --allow-config-from-cidr={{ concat $hosts $values.allowConfigFromCIDRs | join "," }}
            {{- if $replication.enabled }}
            - --copies=2
            - --copies-required={{ $replication.required | ternary 2 1 }}
            - --takeover-after={{ $replication.failoverDelay }}
            - --takeover-after-stop={{ $replication.failoverDelayAfterStop | default $replication.failoverDelay }}
            {{- end }}
            {{- if $secrets.tls }}
            - --tls-required=true
            - --tls-client-auth-policy=require-verify
            - --tls-cert=/tls/tls.crt
            - --tls-key=/tls/tls.key
            - --tls-root-ca-file=/tls/ca.crt
            {{- end }}
            {{- if .Values.tls.nsqlookupdSecret }}
            - --lookupd-tls=true
            {{- end }}
            {{- if $secrets.roles }}
            - --auth-file=/roles/users.toml
            {{- end }}
            {{- with include "nsqraft.items" $values.extraArgs }}{{ trim . | nindent 12 }}{{ end }}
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
            - name: NSQ_LOOKUPD_HTTP_ADDRESSES
              value: {{ include "nsqraft.lookupAddresses" . }}
            {{- if $secrets.tls }}
            {{- $dir := empty .Values.tls.nsqctlSecret | ternary "/tls" "/nsqctl-tls" }}
            - {name: NSQ_TLS_CERT, value: {{ $dir }}/tls.crt}
            - {name: NSQ_TLS_KEY, value: {{ $dir }}/tls.key}
            - {name: NSQ_TLS_ROOT_CA_FILE, value: {{ $dir }}/ca.crt}
            {{- end }}
            {{- with include "nsqraft.items" $values.extraEnv }}{{ trim . | nindent 12 }}{{ end }}
          ports:
            - {name: tcp, containerPort: 4150}
            - {name: http, containerPort: 4151}
            {{- if $secrets.tls }}
            - {name: https, containerPort: 4152}
            {{- end }}
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 1
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: "/readyz?publish=true", port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop:
              exec:
                command: [/nsqctl, nsqd, drain, --if-scaled-in, "127.0.0.1:4151"{{ if $replication.enabled }}, --hand-over{{ end }}]
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- with include "nsqraft.secretMounts" $secrets }}{{ trim . | nindent 12 }}{{ end }}
      {{- $volumes := include "nsqraft.secretVolumes" $secrets }}
      {{- if not $values.persistence.enabled }}
      {{- $volumes = print $volumes "\n- {name: data, emptyDir: {}}" }}
      {{- end }}
      {{- with $volumes }}
      volumes: {{- trim . | nindent 8 }}
      {{- end }}
  {{- if $values.persistence.enabled }}
  volumeClaimTemplates: {{- include "nsqraft.claim" $values.persistence | nindent 4 }}
  {{- end }}
{{- end }}
