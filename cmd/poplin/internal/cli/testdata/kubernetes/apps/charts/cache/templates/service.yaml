{{- if .Values.service.enabled }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "cache.fullname" . }}
spec:
  ports:
    {{- toYaml .Values.service.ports | nindent 4 }}
{{- end }}
