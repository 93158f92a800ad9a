apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pillarbox-osd
spec:
  replicas: 3
  serviceName: pillarbox-osd
  podManagementPolicy: Parallel # a majority must start together
  minReadySeconds: 30 # cached DNS records expire before the next pod stops
  selector:
    matchLabels: {app: pillarbox-osd}
  template:
    metadata:
      labels: {app: pillarbox-osd}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # After a week, Kubernetes stops the OSD even if ok-to-stop still refuses.
      terminationGracePeriodSeconds: 604800
      securityContext:
        runAsNonRoot: true
        runAsUser: 7100
        runAsGroup: 7100
        fsGroup: 7100
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # Placement treats each pod as a host, so no two may share a node.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: pillarbox-osd}
      initContainers:
        - name: join
          image: localhost/pillarbox
          imagePullPolicy: IfNotPresent
          resources:
            requests: {cpu: 200m, memory: 1Gi}
          command: [sh, /config/member.sh, join-osd]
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
        - name: osd
          image: localhost/pillarbox
          imagePullPolicy: IfNotPresent
          resources:
            requests: {cpu: 200m, memory: 1Gi}
          args: [osd, --settings, /config/pillarbox.toml, --addr, "$(ADDRESS):7110"]
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: ADDRESS, value: $(POD).pillarbox-osd.$(NAMESPACE).svc}
          lifecycle:
            preStop:
              exec: {command: [sh, /config/member.sh, ok-to-stop]}
          readinessProbe:
            exec: {command: [sh, /config/member.sh, listens, "7110"]}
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
            - {name: secret, mountPath: /secret} # for ok-to-stop
      volumes:
        - {name: config, configMap: {name: pillarbox}}
        - {name: secret, secret: {secretName: pillarbox-admin}}
        - {name: tmp, emptyDir: {medium: Memory}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
---
apiVersion: v1
kind: Service
metadata:
  name: pillarbox-osd
spec:
  clusterIP: None
  publishNotReadyAddresses: true # starting and terminating pods need their names
  selector: {app: pillarbox-osd}
  ports:
    - {name: osd, port: 7110}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pillarbox-osd
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: pillarbox-osd}
