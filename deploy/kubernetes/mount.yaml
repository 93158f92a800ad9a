apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: pillarbox-mount
spec:
  selector:
    matchLabels: {app: pillarbox-mount}
  template:
    metadata:
      labels: {app: pillarbox-mount}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      hostPID: true # the mount finds the mail servers' threads and inotify watches in /proc
      priorityClassName: system-node-critical
      terminationGracePeriodSeconds: 600
      initContainers:
        - name: join
          image: localhost/pillarbox
          imagePullPolicy: IfNotPresent
          resources:
            requests: {cpu: 100m, memory: 512Mi}
          command: [sh, /config/member.sh, join-client, $(NODE)]
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /config}
            - {name: tmp, mountPath: /tmp}
            - {name: secret, mountPath: /secret}
      containers:
        - name: mount
          image: localhost/pillarbox
          imagePullPolicy: IfNotPresent
          resources:
            requests: {cpu: 100m, memory: 512Mi}
          command: [sh, /config/member.sh, mount]
          readinessProbe:
            exec: {command: [sh, -c, "pillarbox status /store/mail | grep -q ^running"]}
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext:
            privileged: true
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /config}
            - {name: tmp, mountPath: /tmp}
            - {name: store, mountPath: /store, mountPropagation: Bidirectional}
            - {name: sys, mountPath: /sys} # writable, to set the read-ahead
      volumes:
        - {name: config, configMap: {name: pillarbox}}
        - {name: secret, secret: {secretName: pillarbox-admin}}
        - {name: tmp, emptyDir: {medium: Memory}}
        - {name: data, hostPath: {path: /var/lib/pillarbox-node/data, type: DirectoryOrCreate}}
        - {name: store, hostPath: {path: /var/lib/pillarbox-node/store, type: DirectoryOrCreate}}
        - {name: sys, hostPath: {path: /sys}}
