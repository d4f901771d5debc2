{{- /* `helm test` checks health through the Service. The pod lacks the release's labels, which open the peer ports. */ -}}
{{- $v := .Values -}}
{{- $name := include "memory-graph.name" . -}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  namespace: {{ .Release.Namespace | quote }}
  labels:
    app.kubernetes.io/name: memory-graph-test
  annotations:
    {{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
    {{- merge $hook $v.podAnnotations | toYaml | nindent 4 }}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- with $v.image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ quote . }}
    {{- end }}
  {{- end }}
  {{- with $v.voters.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $v.voters.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext: { runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, seccompProfile: { type: RuntimeDefault } }
  containers:
    - name: health
      image: {{ printf "%s:%s" $v.image.repository ($v.image.tag | default "dev") | quote }}
      imagePullPolicy: {{ $v.image.pullPolicy }}
      args:
        - health
        - --address={{ $name }}.{{ .Release.Namespace }}.svc:50051
        {{- if $v.tls.enabled }}
        - --tls-ca=/tls/tls.crt # the server's own certificate, because the Secret may have no ca.crt
        {{- with $v.tls.serverName }}
        - {{ printf "--tls-server-name=%s" . | quote }}
        {{- end }}
        {{- end }}
      resources: { requests: { cpu: 50m, memory: 64Mi }, limits: { cpu: 500m, memory: 256Mi } }
      securityContext: { readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
  {{- if $v.tls.enabled }}
      volumeMounts: [{ name: tls, mountPath: /tls, readOnly: true }]
  volumes:
    - name: tls
      secret: { secretName: {{ include "memory-graph.tlsSecretName" . | quote }}, items: [{ key: tls.crt, path: tls.crt }] }
  {{- end }}
