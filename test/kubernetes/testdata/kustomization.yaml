namespace: pillarbox
resources: [../../../deploy/kubernetes, dovecot.yaml]
replicas: [{name: pillarbox-s3, count: 1}]
# The test has one node and no DNS cache.
patches:
  - target: {kind: StatefulSet}
    patch: |
      - {op: remove, path: /spec/template/spec/affinity}
      - {op: remove, path: /spec/minReadySeconds}
      - {op: replace, path: /spec/template/spec/containers/0/readinessProbe/periodSeconds, value: 2}
