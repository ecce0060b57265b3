{{- /* deploy/kubernetes/nsqlookupd.yaml gives the reasons for the settings. A test compares the two. */ -}}
{{- $name := printf "%s-nsqlookupd" (include "nsqraft.prefix" .) }}
{{- $this := list . "nsqlookupd" }}
{{- $values := .Values.nsqlookupd }}
{{- $secrets := dict "tls" .Values.tls.nsqlookupdSecret "roles" .Values.roles.secret }}
{{- $members := include "nsqraft.members" . | splitList " " }}
{{- $cluster := list }}
{{- range $members }}
{{- $cluster = append $cluster (printf "%s=%s:4162" (splitList "." . | first) .) }}
{{- end }}
apiVersion: v1
kind: Service
metadata: {{- include "nsqraft.metadata" $this | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
  ports:
    - {name: tcp, port: 4160}
    - {name: http, port: 4161}
    - {name: raft, port: 4162}
---
apiVersion: v1
kind: Service
metadata: {{- include "nsqraft.metadata" (list . "lookup") | nindent 2 }}
spec:
  selector: {app: {{ $name }}}
  ports:
    - {name: http, port: 4161}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "nsqraft.metadata" $this | nindent 2 }}
spec:
  maxUnavailable: {{ int $values.podDisruptionBudget.maxUnavailable }}
  selector:
    matchLabels: {app: {{ $name }}}
{{- if $values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "nsqraft.metadata" $this | nindent 2 }}
spec:
  podSelector:
    matchLabels: {app: {{ $name }}}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 4160}
        - {port: 4161}
    - from:
        - podSelector:
            matchLabels: {app: {{ $name }}}
      ports:
        - {port: 4162}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "nsqraft.metadata" $this | nindent 2 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ int $values.replicaCount }}
  podManagementPolicy: Parallel
  updateStrategy:
    type: OnDelete
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata: {{- include "nsqraft.podMetadata" $this | nindent 6 }}
    spec:
      {{- include "nsqraft.pod" $this | nindent 6 }}
      {{- with $values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app: {{ $name }}}
      terminationGracePeriodSeconds: 60
      containers:
        - {{ include "nsqraft.container" $this | indent 10 | trim }}
          args:
            - --broadcast-address=$(POD_NAME).{{ $name }}.$(POD_NAMESPACE).svc
            - --data-path=/data
            {{- if $values.join }}
            - --join={{ join ":4162," $members }}:4162
            - --raft-advertise=$(POD_NAME).{{ $name }}:4162
            {{- else }}
            - --initial-cluster={{ join "," $cluster }}
            {{- end }}
            - --allow-config-from-cidr={{ prepend ($values.allowConfigFromCIDRs | default list) (include "nsqraft.ownHosts" .) | join "," }}
            {{- if $secrets.tls }}
            - --tls-required=true
            - --tls-cert=/tls/tls.crt
            - --tls-key=/tls/tls.key
            - --tls-root-ca-file=/tls/ca.crt
            - --raft-tls-cert=/tls/tls.crt
            - --raft-tls-key=/tls/tls.key
            - --raft-tls-ca=/tls/ca.crt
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
            {{- with include "nsqraft.items" $values.extraEnv }}{{ trim . | nindent 12 }}{{ end }}
          ports:
            - {name: tcp, containerPort: 4160}
            - {name: http, containerPort: 4161}
            - {name: raft, containerPort: 4162}
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 1
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- with include "nsqraft.secretMounts" $secrets }}{{ trim . | nindent 12 }}{{ end }}
      {{- with include "nsqraft.secretVolumes" $secrets }}
      volumes: {{- trim . | nindent 8 }}
      {{- end }}
  volumeClaimTemplates: {{- include "nsqraft.claim" $values.persistence | nindent 4 }}
