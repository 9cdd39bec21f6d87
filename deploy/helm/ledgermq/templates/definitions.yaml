{{- if include "ledgermq.definitions" . }}
{{- $name := printf "%s-definitions" (include "ledgermq.fullname" .) }}
{{- $wait := int (default 240 .Values.definitions.waitSeconds) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ledgermq.definitionsSelector" . | nindent 4 }}
    {{- include "ledgermq.metadataLabels" . | nindent 4 }}
data:
  definitions.toml: {{ include "ledgermq.definitions" . | quote }}
---
# Applies the definitions after each installation and upgrade. If it fails, so does the command of Helm.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ledgermq.definitionsSelector" . | nindent 4 }}
    {{- include "ledgermq.metadataLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    # The Job is kept, for `kubectl logs`.
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  # An upgrade replaces the nodes meanwhile, so a connection can break. The next pod makes the remaining changes.
  backoffLimit: 3
  podFailurePolicy:
    rules:
      # Wrong definitions stay wrong.
      - action: FailJob
        onExitCodes: {operator: In, values: [2]}
        # The schema of Kubernetes 1.27 requires this key.
        onPodConditions: []
  activeDeadlineSeconds: {{ add $wait 300 }}
  # Helm does not delete its hooks with the release.
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "ledgermq.definitionsSelector" . | nindent 8 }}
        {{- include "ledgermq.metadataLabels" . | nindent 8 }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.scheduling.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.scheduling.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "ledgermq.podSecurity" . | nindent 8 }}
      containers:
        - name: apply
          image: {{ include "ledgermq.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - apply
            - --file=/etc/ledgermq/definitions/definitions.toml
            - --endpoint={{ include "ledgermq.fullname" . }}:8081
            - --wait={{ $wait }}s
            {{- with .Values.definitions.prune }}
            - --prune={{ join "," . }}
            {{- end }}
            {{- if .Values.definitions.confirm }}
            - --yes
            {{- end }}
          {{- if or (include "ledgermq.tlsOnly" .) .Values.access.secretName }}
          env:
            {{- if include "ledgermq.tlsOnly" . }}
            {{- include "ledgermq.tlsEnv" . | nindent 12 }}
            {{- end }}
            {{- if .Values.access.secretName }}
            {{- include "ledgermq.accessEnv" . | nindent 12 }}
            {{- end }}
          {{- end }}
          {{- with .Values.definitions.secretName }}
          envFrom:
            - secretRef: {name: {{ . }}}
          {{- end }}
          volumeMounts:
            - {name: definitions, mountPath: /etc/ledgermq/definitions, readOnly: true}
            {{- if include "ledgermq.tlsOnly" . }}
            - {name: tls, mountPath: /etc/ledgermq/tls, readOnly: true}
            {{- end }}
            {{- if .Values.access.secretName }}
            - {name: access, mountPath: /etc/ledgermq/access, readOnly: true}
            {{- end }}
          securityContext:
            {{- include "ledgermq.containerSecurity" . | nindent 12 }}
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 256Mi}
      # Only the files for clients, no keys of nodes.
      volumes:
        - name: definitions
          configMap: {name: {{ $name }}}
        {{- if include "ledgermq.tlsOnly" . }}
        - name: tls
          secret:
            secretName: {{ include "ledgermq.tlsSecret" . }}
            defaultMode: 0440
            items:
              - {key: ca.crt, path: ca.crt}
        {{- end }}
        {{- with .Values.access.secretName }}
        - name: access
          secret:
            secretName: {{ . }}
            defaultMode: 0440
            items:
              - {key: admin-secret, path: admin-secret}
        {{- end }}
{{- end }}
