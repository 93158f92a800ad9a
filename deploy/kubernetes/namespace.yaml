apiVersion: v1
kind: Namespace
metadata:
  name: pillarbox
  labels:
    pod-security.kubernetes.io/enforce: privileged # for the mount
---
# GKE admits the mount's priority class outside kube-system only under a quota.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: pillarbox-critical
spec:
  hard: {pods: "10000"}
  scopeSelector:
    matchExpressions:
      - {scopeName: PriorityClass, operator: In, values: [system-node-critical]}
