{{/*
nsqraft.prefix is the prefix of all object names. A Service name starts with a letter and has no dot.
A StatefulSet name has at most 52 characters, which leaves 41 before "-nsqlookupd". The hash keeps
two release names apart that differ only in the changed characters.
*/}}
{{- define "nsqraft.prefix" -}}
{{- $name := .Values.fullnameOverride | default .Release.Name -}}
{{- if regexMatch "^[a-z][-a-z0-9]{0,40}$" $name -}}
{{- $name -}}
{{- else -}}
{{- $valid := regexReplaceAll "^([0-9])" (replace "." "-" $name) "nsq-${1}" -}}
{{- printf "%s-%s" (trunc 32 $valid) (sha256sum $name | trunc 8) -}}
{{- end -}}
{{- end -}}

{{/*
nsqraft.labels takes (list ROOT COMPONENT EXTRA_LABELS). Selectors use only "app". No label has a
version, which would restart the pods with each new chart.
*/}}
{{- define "nsqraft.labels" -}}
{{- $root := index . 0 -}}
{{- $component := index . 1 -}}
{{- $own := dict
  "app" (printf "%s-%s" (include "nsqraft.prefix" $root) $component)
  "app.kubernetes.io/name" $root.Chart.Name
  "app.kubernetes.io/instance" $root.Release.Name
  "app.kubernetes.io/component" $component
  "app.kubernetes.io/managed-by" $root.Release.Service -}}
{{- merge $own (index . 2 | default dict) | toYaml -}}
{{- end -}}

{{/* nsqraft.metadata takes (list ROOT COMPONENT), and optionally EXTRA_LABELS. */}}
{{- define "nsqraft.metadata" -}}
{{- $root := index . 0 -}}
name: {{ include "nsqraft.prefix" $root }}-{{ index . 1 }}
namespace: {{ quote $root.Release.Namespace }}
labels: {{- include "nsqraft.labels" (append . dict) | nindent 2 }}
{{- end -}}

{{/* nsqraft.members lists the host names of the members, separated by spaces. */}}
{{- define "nsqraft.members" -}}
{{- $name := printf "%s-nsqlookupd" (include "nsqraft.prefix" .) -}}
{{- range $i := until (int .Values.nsqlookupd.replicaCount) -}}
{{- if $i }} {{ end }}{{ $name }}-{{ $i }}.{{ $name }}
{{- end -}}
{{- end -}}

{{/* nsqraft.lookupAddresses lists the HTTP addresses of the members, separated by commas. */}}
{{- define "nsqraft.lookupAddresses" -}}
{{- range $i, $host := include "nsqraft.members" . | splitList " " -}}
{{- if $i }},{{ end }}{{ if $.Values.tls.nsqlookupdSecret }}https://{{ end }}{{ $host }}:4161
{{- end -}}
{{- end -}}

{{/* nsqraft.ownHosts lists the headless Services of the release's pods, separated by commas. */}}
{{- define "nsqraft.ownHosts" -}}
{{- $prefix := include "nsqraft.prefix" . -}}
{{ $prefix }}-nsqlookupd
{{- if .Values.nsqd.enabled }},{{ $prefix }}-nsqd{{ end }}
{{- if .Values.nsqadmin.enabled }},{{ $prefix }}-nsqadmin-pods{{ end }}
{{- end -}}
