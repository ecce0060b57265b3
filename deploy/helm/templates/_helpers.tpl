
{{- /* The command that completes a change of TLS. A rolling update would wait forever for the first nsqd, which finds no replica. */}}
{{- define "nsqraft.restartAll" -}}
{{- $prefix := include "nsqraft.prefix" . -}}
kubectl -n {{ .Release.Namespace }} delete pod -l 'app in ({{ $prefix }}-nsqlookupd,{{ $prefix }}-nsqd)'
{{- end }}
