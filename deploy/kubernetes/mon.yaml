apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pillarbox-mon
spec:
  replicas: 3
  serviceName: pillarbox-mon
  podManagementPolicy: Parallel # a majority must start together
  minReadySeconds: 30 # cached DNS records expire before the next pod stops
  selector:
    matchLabels: {app: pillarbox-mon}
  template:
    metadata:
      labels: {app: pillarbox-mon}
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
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: pillarbox-mon}
      initContainers:
        - name: join
          image: localhost/pillarbox
          imagePullPolicy: IfNotPresent
          resources:
            requests: {cpu: 50m, memory: 256Mi}
          command: [sh, /config/member.sh, join-mon]
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: ADDRESS, value: $(POD).pillarbox-mon.$(NAMESPACE).svc}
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
        - name: mon
          image: localhost/pillarbox
          imagePullPolicy: IfNotPresent
          resources:
            requests: {cpu: 50m, memory: 256Mi}
          args: [mon, --settings, /config/pillarbox.toml, --addr, "$(ADDRESS):7100"]
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: ADDRESS, value: $(POD).pillarbox-mon.$(NAMESPACE).svc}
            - {name: PILLARBOX_CONF, value: /data/member} # for admin commands
          readinessProbe:
            exec: {command: [sh, /config/member.sh, listens, "7100"]}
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
        - {name: secret, secret: {secretName: pillarbox-admin, optional: true}}
        - {name: tmp, emptyDir: {medium: Memory}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
---
apiVersion: v1
kind: Service
metadata:
  name: pillarbox-mon
spec:
  clusterIP: None
  publishNotReadyAddresses: true # starting and terminating pods need their names
  selector: {app: pillarbox-mon}
  ports:
    - {name: mon, port: 7100}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pillarbox-mon
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: pillarbox-mon}
