{{- $prefix := include "nsqraft.prefix" . }}
{{- $monitor := .Values.metrics.serviceMonitor }}
{{- range $daemon := list "nsqlookupd" "nsqd" }}
{{- $isNSQD := eq $daemon "nsqd" }}
{{- if and $monitor.enabled (or (not $isNSQD) $.Values.nsqd.enabled) }}
{{- $tls := index $.Values.tls (print $daemon "Secret") }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- include "nsqraft.metadata" (list $ $daemon $monitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {app: {{ $prefix }}-{{ $daemon }}}
  endpoints:
    - port: {{ if and $tls $isNSQD }}https{{ else }}http{{ end }}
      interval: {{ quote $monitor.interval }}
      {{- with $monitor.scrapeTimeout }}
      scrapeTimeout: {{ quote . }}
      {{- end }}
      {{- if $tls }}
      {{- $secret := quote $.Values.tls.prometheusSecret }}
      scheme: https
      tlsConfig:
        serverName: {{ $prefix }}-{{ $isNSQD | ternary "publish" "lookup" }}
        ca: {secret: {name: {{ $secret }}, key: ca.crt}}
        cert: {secret: {name: {{ $secret }}, key: tls.crt}}
        keySecret: {name: {{ $secret }}, key: tls.key}
      {{- end }}
      relabelings:
        {{- /* The alerts find the jobs by their prefix, and pair them by their suffix. */}}
        - {action: replace, targetLabel: job, replacement: {{ $daemon }}-{{ $.Release.Namespace }}/{{ $prefix }}}
        {{- /* A restarted pod has a new address. The alerts would report the old one as a lost nsqd. */}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        {{- with include "nsqraft.items" $monitor.relabelings }}{{ trim . | nindent 8 }}{{ end }}
      {{- with $monitor.metricRelabelings }}
      metricRelabelings: {{ toJson . }}
      {{- end }}
{{- end }}
{{- end }}
{{- /* The files are copies of those in deploy/watching. A test keeps them equal. */}}
{{- if .Values.metrics.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "nsqraft.metadata" (list . "alerts" .Values.metrics.prometheusRule.labels) | nindent 2 }}
spec: {{- .Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}
{{- if .Values.metrics.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "nsqraft.metadata" (list . "dashboard" .Values.metrics.dashboard.labels) | nindent 2 }}
data:
  nsqraft.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}
