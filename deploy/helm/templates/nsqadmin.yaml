{{- if .Values.nsqadmin.enabled }}
{{- $name := printf "%s-nsqadmin" (include "nsqraft.prefix" .) }}
{{- $this := list . "nsqadmin" }}
{{- $values := .Values.nsqadmin }}
{{- $secrets := dict "tls" .Values.tls.nsqadminSecret "users" $values.usersSecret }}
apiVersion: v1
kind: Service
metadata: {{- include "nsqraft.metadata" $this | nindent 2 }}
  {{- with $values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ $values.service.type }}
  selector: {app: {{ $name }}}
  ports:
    - {name: http, port: {{ int $values.service.port }}, targetPort: 4171}
---
apiVersion: v1
kind: Service
metadata: {{- include "nsqraft.metadata" (list . "nsqadmin-pods") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "nsqraft.metadata" $this | nindent 2 }}
spec:
  replicas: {{ int $values.replicaCount }}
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
      containers:
        - {{ include "nsqraft.container" $this | indent 10 | trim }}
          args:
            {{- range include "nsqraft.lookupAddresses" . | splitList "," }}
            - --lookupd-http-address={{ . }}
            {{- end }}
            {{- if $secrets.tls }}
            - --http-client-tls-cert=/tls/tls.crt
            - --http-client-tls-key=/tls/tls.key
            - --http-client-tls-root-ca-file=/tls/ca.crt
            {{- end }}
            {{- if $secrets.users }}
            - --auth-file=/users/users.toml
            {{- end }}
            {{- with include "nsqraft.items" $values.extraArgs }}{{ trim . | nindent 12 }}{{ end }}
          {{- with $values.extraEnv }}
          env: {{ toJson . }}
          {{- end }}
          ports:
            - {name: http, containerPort: 4171}
          livenessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http}
          {{- with include "nsqraft.secretMounts" $secrets }}
          volumeMounts: {{- trim . | nindent 12 }}
          {{- end }}
      {{- with include "nsqraft.secretVolumes" $secrets }}
      volumes: {{- trim . | nindent 8 }}
      {{- end }}
{{- end }}
