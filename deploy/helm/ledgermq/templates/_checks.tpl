{{/* Checks that a schema cannot express, or not with a clear message. The StatefulSet includes them once. */}}
{{- define "ledgermq.checks" -}}
{{- $replicas := int .Values.replicas -}}
{{- $seeds := int .Values.cluster.seedReplicas -}}
{{- if eq $replicas 2 -}}
{{- fail "\n\nreplicas is 2: neither of two nodes may fail, so two are worse than one. Set replicas to 1, or to 3 or more." -}}
{{- end -}}
{{- if and .Release.IsInstall (gt $seeds $replicas) -}}
{{- fail (printf "\n\nreplicas is %d, but the cluster needs %d pods to form (cluster.seedReplicas). Set cluster.seedReplicas=%d now, and keep it when you add nodes." $replicas $seeds $replicas) -}}
{{- end -}}
{{- if .Release.IsUpgrade -}}
{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace (include "ledgermq.fullname" .) -}}
{{- $before := dig "metadata" "annotations" "ledgermq.io/seed-replicas" "" $installed -}}
{{- if and $before (ne $before (toString $seeds)) -}}
{{- fail (printf "\n\ncluster.seedReplicas is %d, but this cluster was formed by %s pods, and the value must never change. Set cluster.seedReplicas=%s. The number of nodes is `replicas`." $seeds $before $before) -}}
{{- end -}}
{{- end -}}
{{- include "ledgermq.shrinking" . -}}
{{- if and .Values.access.clientAuthority (not .Values.access.secretName) -}}
{{- fail "\n\naccess.clientAuthority names an entry of the secret access.secretName, which is not set." -}}
{{- end -}}
{{- if and .Values.tls.secretName .Values.tls.certManager.enabled -}}
{{- fail "\n\ntls.secretName and tls.certManager.enabled are both set: cert-manager would overwrite your secret. Set only one of them." -}}
{{- end -}}
{{- if and .Values.tls.certManager.enabled (not .Values.tls.certManager.issuerRef.name) -}}
{{- fail "\n\ntls.certManager.enabled needs tls.certManager.issuerRef.name: the Issuer or ClusterIssuer that signs the certificate." -}}
{{- end -}}
{{- if and .Values.peerTls.secretName .Values.peerTls.certManager.enabled -}}
{{- fail "\n\npeerTls.secretName and peerTls.certManager.enabled are both set: cert-manager would overwrite your secret. Set only one of them." -}}
{{- end -}}
{{- if and .Values.peerTls.certManager.enabled (not .Values.peerTls.certManager.issuerRef.name) -}}
{{- fail "\n\npeerTls.certManager.enabled needs peerTls.certManager.issuerRef.name: an Issuer that signs only certificates of these nodes." -}}
{{- end -}}
{{- if and .Values.scheduling.affinity.podAntiAffinity (ne .Values.scheduling.antiAffinity "none") -}}
{{- fail (printf "\n\nscheduling.affinity.podAntiAffinity and scheduling.antiAffinity (%s) are both set. Set scheduling.antiAffinity=none." .Values.scheduling.antiAffinity) -}}
{{- end -}}
{{- if and (dig "secretName" "" (default dict .Values.tier)) (not (dig "tier" "place" "" (default dict .Values.config))) -}}
{{- fail "\n\ntier.secretName has the credentials of an object store, but config.tier.place is not set. Set it to s3://BUCKET/PREFIX." -}}
{{- end -}}
{{- if and (include "ledgermq.backup" .) (eq $seeds 1) (gt $replicas 1) -}}
{{- fail (printf "\n\nrestore.from is set, and only one of %d pods is a seed (cluster.seedReplicas=1). If it lost its volume, it would not find the others, and start a second cluster from the backup. Remove restore.from. For a new cluster you can set cluster.seedReplicas=3 instead." $replicas) -}}
{{- end -}}
{{- $grace := int .Values.terminationGracePeriodSeconds -}}
{{- $least := add (int .Values.drainSeconds) 25 -}}
{{- if lt $grace (int $least) -}}
{{- fail (printf "\n\nterminationGracePeriodSeconds is %d, but a pod needs drainSeconds (%d), 20 s after SIGTERM, and 5 s of reserve. Set at least %d." $grace (int .Values.drainSeconds) (int $least)) -}}
{{- end -}}
{{- if and (include "ledgermq.peerTlsSecret" .) (has "peers" .Values.insecure) -}}
{{- fail "\n\ninsecure names peers, but peerTls is set. Remove one of them." -}}
{{- end -}}
{{- range list (list "disk" "look_every_ms" "check_interval_ms") (list "retention" "look_every_ms" "check_interval_ms") (list "retention" "keep_ms" "max_age_ms") -}}
{{- $section := index . 0 -}}
{{- $keys := get $.Values.config $section | default dict -}}
{{- $old := index . 1 -}}
{{- $new := index . 2 -}}
{{- if and (hasKey $keys $old) (hasKey $keys $new) (ne (toString (get $keys $old)) (toString (get $keys $new))) -}}
{{- fail (printf "\n\nconfig.%s.%s is the old name of config.%s.%s, and both are set, to %v and to %v. Remove the old one: --set config.%s.%s=null." $section $old $section $new (get $keys $old) (get $keys $new) $section $old) -}}
{{- end -}}
{{- end -}}
{{- include "ledgermq.protected" . -}}
{{- if and .Values.monitoring.serviceMonitor.enabled (include "ledgermq.accessEnabled" .) (not .Values.monitoring.serviceMonitor.basicAuthSecretName) -}}
{{- fail "\n\nmonitoring.serviceMonitor.enabled needs monitoring.serviceMonitor.basicAuthSecretName, because access control is on: Prometheus would get the status 401. Name a secret with the entries username and password, of a user with the right `get` on the cluster (docs/kubernetes.md)." -}}
{{- end -}}
{{- end }}

{{/* The nodes refuse the same: ports that are reachable from the network without protection. One message lists all of them. */}}
{{- define "ledgermq.protected" -}}
{{- $missing := list -}}
{{- $insecure := default list .Values.insecure -}}
{{- if and (include "ledgermq.tlsOnly" .) (not (include "ledgermq.tlsSecret" .)) -}}
{{- $insecure = append $insecure "plaintext" -}}
{{- $missing = append $missing "no certificate that clients can check: others could read their traffic. Set tls.secretName or tls.certManager" -}}
{{- end -}}
{{- if not (or .Values.access.secretName (has "access" .Values.insecure)) -}}
{{- $insecure = append $insecure "access" -}}
{{- $missing = append $missing "no access control: anyone who reaches the client port can do everything. Set access.secretName" -}}
{{- end -}}
{{- if not (or (include "ledgermq.peerTlsSecret" .) (has "peers" .Values.insecure)) -}}
{{- $insecure = append $insecure "peers" -}}
{{- $missing = append $missing "no certificates between the nodes: anyone who reaches their port can read and write everything. Set peerTls.secretName or peerTls.certManager" -}}
{{- end -}}
{{- if $missing -}}
{{- fail (printf "\n\nThese protections are missing:\n  - %s.\ndocs/kubernetes.md describes how to set them up. On a trusted network you can go without them: --set 'insecure={%s}'" (join ".\n  - " $missing) (join "," $insecure)) -}}
{{- end -}}
{{- end }}
