apiVersion: apps/v1
kind: Deployment
metadata:
  name: pillarbox-s3
spec:
  replicas: 2
  selector:
    matchLabels: {app: pillarbox-s3}
  template:
    metadata:
      labels: {app: pillarbox-s3}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7100
        runAsGroup: 7100
        fsGroup: 7100
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: join
          image: localhost/pillarbox
          imagePullPolicy: IfNotPresent
          resources:
            requests: {cpu: 50m, memory: 512Mi}
          command: [sh, /config/member.sh, join-client, s3]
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
        - name: s3
          image: localhost/pillarbox
          imagePullPolicy: IfNotPresent
          resources:
            requests: {cpu: 50m, memory: 512Mi}
          args: [s3, --settings, /config/pillarbox.toml]
          readinessProbe:
            httpGet: {path: /healthz, port: 7480}
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /config}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: config, configMap: {name: pillarbox}}
        - {name: secret, secret: {secretName: pillarbox-admin}}
        - {name: tmp, emptyDir: {medium: Memory}}
        - {name: data, emptyDir: {}}
---
apiVersion: v1
kind: Service
metadata:
  name: pillarbox-s3
spec:
  selector: {app: pillarbox-s3}
  ports:
    - {name: s3, port: 7480}
