{{/* nsqraft.podMetadata takes (list ROOT COMPONENT). */}}
{{- define "nsqraft.podMetadata" -}}
{{- $values := index (index . 0).Values (index . 1) -}}
labels: {{- include "nsqraft.labels" (append . $values.podLabels) | nindent 2 }}
{{- with $values.podAnnotations }}
annotations: {{ toJson . }}
{{- end }}
{{- end -}}

{{/* nsqraft.pod has the pod fields that all daemons share. It takes (list ROOT COMPONENT). */}}
{{- define "nsqraft.pod" -}}
{{- $root := index . 0 -}}
{{- $values := index $root.Values (index . 1) -}}
enableServiceLinks: false
{{- with $root.Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- with $values.podSecurityContext }}
securityContext: {{ toJson . }}
{{- end }}
{{- range $key := list "priorityClassName" "nodeSelector" "tolerations" "affinity" }}
{{- with index $values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end -}}

{{/* nsqraft.container has the container fields that all daemons share. It takes (list ROOT COMPONENT). */}}
{{- define "nsqraft.container" -}}
{{- $root := index . 0 -}}
{{- $values := index $root.Values (index . 1) -}}
name: {{ index . 1 }}
image: {{ printf "%s:%s" $root.Values.image.repository (dig "image" "tag" "" $values | default $root.Values.image.tag) | quote }}
imagePullPolicy: {{ $root.Values.image.pullPolicy }}
command: [/{{ index . 1 }}]
{{- with $values.resources }}
resources: {{ toJson . }}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end -}}

{{/* nsqraft.items appends a user's list to a YAML sequence. JSON keeps any text on one line. */}}
{{- define "nsqraft.items" -}}
{{- range . }}
- {{ toJson . }}
{{- end }}
{{- end -}}

{{/* nsqraft.secretMounts takes a dict of Secret names, and mounts each at /KEY unless it is empty. */}}
{{- define "nsqraft.secretMounts" -}}
{{- range $volume, $secret := . }}
{{- if $secret }}
- {name: {{ $volume }}, mountPath: /{{ $volume }}, readOnly: true}
{{- end }}
{{- end }}
{{- end -}}

{{/* nsqraft.secretVolumes declares the volumes of nsqraft.secretMounts. */}}
{{- define "nsqraft.secretVolumes" -}}
{{- range $volume, $secret := . }}
{{- if $secret }}
- {name: {{ $volume }}, secret: {secretName: {{ quote $secret }}}}
{{- end }}
{{- end }}
{{- end -}}

{{/* nsqraft.claim takes a component's persistence values. */}}
{{- define "nsqraft.claim" -}}
- metadata:
    name: data
  spec:
    accessModes: {{ toJson .accessModes }}
    {{- with .storageClass }}
    storageClassName: {{ eq . "-" | ternary "" . | quote }}
    {{- end }}
    resources:
      requests: {storage: {{ quote .size }}}
{{- end -}}

{{/* nsqraft.nsqdCount is the number of nsqd pods. */}}
{{- define "nsqraft.nsqdCount" -}}
{{- .Values.nsqd.replicaCount | default (.Values.replication.enabled | ternary 3 2) | int -}}
{{- end -}}
