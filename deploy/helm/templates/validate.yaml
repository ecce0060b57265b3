{{- /* This template has no output. It refuses the combinations that values.schema.json cannot explain. */ -}}
{{- $name := printf "%s-nsqlookupd" (include "nsqraft.prefix" .) }}
{{- $members := int .Values.nsqlookupd.replicaCount }}
{{- $shrinkFrom := int .Values.nsqlookupd.shrinkFrom }}
{{- $nsqd := .Values.nsqd }}
{{- $nsqadmin := .Values.nsqadmin }}
{{- $tls := .Values.tls }}
{{- $replication := .Values.replication }}
{{- $nsqds := include "nsqraft.nsqdCount" . | int }}

{{- /* The quorum. */}}
{{- if eq (mod $members 2) 0 }}
{{- fail (printf "nsqlookupd.replicaCount is %d, which tolerates no more failures than %d; use 1, 3, 5 or 7" $members (sub $members 1)) }}
{{- end }}
{{- $tolerated := max 1 (div $members 2) }}
{{- if gt (int .Values.nsqlookupd.podDisruptionBudget.maxUnavailable) $tolerated }}
{{- fail (printf "nsqlookupd.podDisruptionBudget.maxUnavailable would let evictions take the quorum of %d members; set it to at most %d" $members $tolerated) }}
{{- end }}
{{- if and $shrinkFrom (le $shrinkFrom $members) }}
{{- fail "nsqlookupd.shrinkFrom must exceed nsqlookupd.replicaCount; remove it if the cluster is not shrinking" }}
{{- end }}

{{- /* Changes to a running cluster. lookup finds nothing without an API server. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $running := int .spec.replicas }}
{{- if and (gt $running $members) (ne $running $shrinkFrom) }}
{{- $surplus := list }}
{{- range untilStep $members $running 1 }}{{ $surplus = append $surplus (printf "%s-%d" $name .) }}{{ end }}
{{- fail (printf "lowering nsqlookupd.replicaCount from %d to %d would stop members that still count for the quorum; run 'nsqctl cluster remove' for each of %s, and then set nsqlookupd.shrinkFrom=%d" $running $members (join ", " $surplus) $running) }}
{{- end }}
{{- if and (lt 0 $running) (lt $running $members) (not $.Values.nsqlookupd.join) }}
{{- fail (printf "raising nsqlookupd.replicaCount from %d to %d requires nsqlookupd.join=true, because the new members must join the running cluster" $running $members) }}
{{- end }}
{{- $hasTLS := has "--raft-tls-cert=/tls/tls.crt" (first .spec.template.spec.containers).args }}
{{- if and (eq $hasTLS (empty $tls.nsqlookupdSecret)) (not $tls.acceptDowntime) }}
{{- fail (printf "adding or removing tls.nsqlookupdSecret interrupts lookups, because members with and without TLS cannot communicate; set tls.acceptDowntime=true, and after the upgrade run: %s" (include "nsqraft.restartAll" $)) }}
{{- end }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-nsqd" (include "nsqraft.prefix" .)) }}
{{- $args := (first .spec.template.spec.containers).args }}
{{- $required := and $replication.enabled $replication.required }}
{{- if and $required (not $tls.acceptDowntime) (eq (has "--tls-cert=/tls/tls.crt" $args) (empty $tls.nsqdSecret)) }}
{{- fail (printf "adding or removing tls.nsqdSecret with replication.required interrupts publishes, because nsqds with and without TLS cannot replicate; set tls.acceptDowntime=true, and after the upgrade run: %s" (include "nsqraft.restartAll" $)) }}
{{- end }}
{{- if and $required (eq $nsqds 2) (not (has "--copies-required=2" $args)) }}
{{- fail "with replication.required, which is true by default, two nsqds refuse all publishes while one restarts, also during this upgrade; set nsqd.replicaCount=3, or set replication.required=false to acknowledge messages that have no replica" }}
{{- end }}
{{- if and $nsqd.enabled (not $nsqd.replicaCount) (not $replication.enabled) (has "--copies=2" $args) }}
{{- fail (printf "disabling replication lowers the default number of nsqds, and a removed pod's messages could stay on its volume; set nsqd.replicaCount=%d, and scale down in a later upgrade" (int .spec.replicas)) }}
{{- end }}
{{- end }}

{{- /* Message replication. */}}
{{- if and $replication.enabled (or (not $nsqd.enabled) (lt $nsqds 2)) }}
{{- fail "replication.enabled stores each message on two nsqds; it requires nsqd.enabled and an nsqd.replicaCount of at least 2" }}
{{- end }}

{{- /* TLS. */}}
{{- if and $tls.nsqlookupdSecret $nsqd.enabled (not $tls.nsqdSecret) }}
{{- fail "tls.nsqlookupdSecret requires tls.nsqdSecret, because the nsqds cannot register without TLS" }}
{{- end }}
{{- if and $tls.nsqctlSecret (not $tls.nsqdSecret) }}
{{- fail "tls.nsqctlSecret has no effect without tls.nsqdSecret" }}
{{- end }}
{{- if or $tls.nsqlookupdSecret $tls.nsqdSecret }}
{{- if and $nsqadmin.enabled (not $tls.nsqadminSecret) }}
{{- fail "nsqadmin cannot reach daemons that require TLS; set tls.nsqadminSecret, or nsqadmin.enabled=false" }}
{{- end }}
{{- if and .Values.metrics.serviceMonitor.enabled (not $tls.prometheusSecret) }}
{{- fail "Prometheus cannot scrape daemons that require TLS; set tls.prometheusSecret" }}
{{- end }}
{{- end }}

{{- /* Roles. */}}
{{- if .Values.roles.secret }}
{{- if not $tls.nsqlookupdSecret }}
{{- fail "roles.secret requires tls.nsqlookupdSecret, because the daemons authenticate with certificates" }}
{{- end }}
{{- if and $nsqd.enabled (not $tls.nsqctlSecret) }}
{{- fail "roles.secret requires tls.nsqctlSecret, a certificate with the role admin, because the preStop hook drains nsqd" }}
{{- end }}
{{- if and $nsqadmin.enabled (not $nsqadmin.usersSecret) }}
{{- fail "roles.secret requires nsqadmin.usersSecret or nsqadmin.enabled=false, because nsqadmin would give its role to every client" }}
{{- end }}
{{- range $own := list "nsqlookupdSecret" "nsqdSecret" }}
{{- range $other := without (list "nsqdSecret" "nsqadminSecret" "nsqctlSecret" "prometheusSecret") $own }}
{{- if and (index $tls $own) (eq (index $tls $own) (index $tls $other)) }}
{{- fail (printf "tls.%s and tls.%s name the same Secret, but a certificate has only one role; issue one for each" $own $other) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Flags and labels on which the other objects, or the checks above, depend. */}}
{{- $managed := dict
  "nsqlookupd" (list "data-path" "node-id" "initial-cluster" "join" "tcp-address" "http-address" "raft-address" "auth-file" "raft-tls-cert")
  "nsqd" (list "data-path" "node-id" "tcp-address" "http-address" "https-address" "auth-file" "copies" "drain-timeout")
  "nsqadmin" (list "http-address" "auth-file") }}
{{- range $daemon, $flags := $managed }}
{{- $values := index $.Values $daemon }}
{{- range $values.extraArgs }}
{{- $flag := regexReplaceAll "(?s)^--?([^=]*).*" . "${1}" }}
{{- if and (hasPrefix "-" .) (has $flag $flags) }}
{{- fail (printf "%s.extraArgs must not set --%s, which the chart manages; see values.yaml" $daemon $flag) }}
{{- end }}
{{- end }}
{{- if hasKey ($values.podLabels | default dict) "app" }}
{{- fail (printf "%s.podLabels must not set the label app, which selects the pods" $daemon) }}
{{- end }}
{{- end }}
