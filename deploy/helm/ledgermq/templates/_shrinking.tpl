{{/* A node is a member until it is removed, also without its pod. So at most one member may lack a pod, and only while all
     others are ready. The chart cannot ask the nodes: a bound claim stands for a member, and deleting it is the last step of a
     removal. Claims outlive a release, so this also holds for an installation. */}}
{{- define "ledgermq.shrinking" -}}
{{- $name := include "ledgermq.fullname" . -}}
{{- $ns := .Release.Namespace -}}
{{- $wanted := int .Values.replicas -}}
{{- $before := lookup "apps/v1" "StatefulSet" $ns $name | dig "spec" "replicas" 0 | int -}}
{{- if or (eq $before 0) (lt $wanted $before) -}}
{{- $members := list -}}
{{- range $ordinal := untilStep $wanted (add (max $before $wanted) 2 | int) 1 -}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $ns (printf "data-%s-%d" $name $ordinal) -}}
{{- if and (eq (dig "status" "phase" "" $claim) "Bound") (not (dig "metadata" "deletionTimestamp" "" $claim)) -}}
{{- $members = append $members $ordinal -}}
{{- end -}}
{{- end -}}
{{- if and $members (lt $wanted 3) -}}
{{- fail (printf "\n\nreplicas is %d, but the claim data-%s-%d belongs to a further node. Without a majority of its nodes a cluster has no leader, so keep 3 or more. To continue with one node:\n  1. ledgermq cluster backup s3://BUCKET/PREFIX\n  2. Install another release with replicas=1,cluster.seedReplicas=1,restore.from=s3://BUCKET/PREFIX (docs/backup.md).\nTo begin without the old messages, uninstall the release and delete its claims (docs/kubernetes.md)." $wanted $name (first $members)) -}}
{{- end -}}
{{- if gt (len $members) 1 -}}
{{- $steps := list -}}
{{- range $ordinal := reverse $members -}}
{{- if or (eq $before 0) (lt $ordinal $before) -}}
{{- $steps = append $steps (printf "helm upgrade %s CHART --namespace %s %s --set replicas=%d" $.Release.Name $ns (ternary "--install --values VALUES" "--reuse-values" $.Release.IsInstall) $ordinal) -}}
{{- end -}}
{{- $steps = append $steps (printf "kubectl --namespace %s exec %s-0 -- ledgermq cluster remove-node %s-%d --yes" $ns $name $name $ordinal) -}}
{{- $steps = append $steps (printf "kubectl --namespace %s delete persistentvolumeclaim data-%s-%d" $ns $name $ordinal) -}}
{{- end -}}
{{- fail (printf "\n\nreplicas is %d: %d nodes would have no pod, but keep their votes, and the cluster could lose its quorum. Remove one node after the other. Of a node that is removed already, only delete the claim.\n  %s" $wanted (len $members) (join "\n  " $steps)) -}}
{{- end -}}
{{- if and $members (lt (first $members | default 0) $before) -}}
{{- range $ordinal := until $wanted -}}
{{- $pod := lookup "v1" "Pod" $ns (printf "%s-%d" $name $ordinal) -}}
{{- $ready := false -}}
{{- range dig "status" "conditions" list $pod -}}
{{- $ready = or $ready (and (eq .type "Ready") (eq .status "True")) -}}
{{- end -}}
{{- if or (not $ready) (dig "metadata" "deletionTimestamp" "" $pod) -}}
{{- fail (printf "\n\nreplicas is %d, but the pod %s-%d is not ready: without one more node the cluster could lose its quorum. Repeat this when the pods that stay are ready:\n  kubectl --namespace %s wait --for=condition=Ready pod/%s-%d" $wanted $name $ordinal $ns $name $ordinal) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}
