apiVersion: v1
kind: Namespace
metadata:
  name: pillarbox
  labels:
    pod-security.kubernetes.io/enforce: privileged # for the mount
