apiVersion: v1
kind: ServiceAccount
metadata: {name: dovecot}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Pod
metadata: {name: dovecot}
spec:
  serviceAccountName: dovecot
  restartPolicy: Never
  containers:
    - name: dovecot
      image: localhost/dovecot
      imagePullPolicy: Never
      readinessProbe: {tcpSocket: {port: 143}, periodSeconds: 5}
      volumeMounts:
        - {name: store, mountPath: /store, mountPropagation: HostToContainer}
        - {name: config, mountPath: /config}
        - {name: config, mountPath: /etc/passwd, subPath: passwd}
        - {name: config, mountPath: /etc/group, subPath: group}
  volumes:
    - {name: store, hostPath: {path: /var/lib/pillarbox-node/store, type: DirectoryOrCreate}}
    - {name: config, configMap: {name: dovecot}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: dovecot}
data:
  passwd: |
    root:x:0:0::/:/bin/false
    dovecot:x:101:101::/:/bin/false
    dovenull:x:102:102::/:/bin/false
  group: |
    root:x:0:
    dovecot:x:101:
    dovenull:x:102:
  dovecot.conf: |
    dovecot_config_version = 2.4.0
    dovecot_storage_version = 2.4.0
    protocols = imap lmtp
    listen = *
    log_path = /dev/stderr
    ssl = no
    auth_allow_cleartext = yes
    mmap_disable = yes
    mail_driver = maildir
    mail_home = /store/mail/example.org/alice
    mail_path = ~/Maildir
    mail_uid = 5000
    mail_gid = 5000
    passdb static {
      password = secret
    }
    userdb static {
    }
    service lmtp {
      inet_listener lmtp {
        port = 24
      }
    }
