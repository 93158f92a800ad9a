# A Pillarbox cluster. See docs/guides/containers.md in the manual.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: pillarbox
resources: [namespace.yaml, mon.yaml, osd.yaml, mount.yaml, s3.yaml]
configMapGenerator:
  - name: pillarbox
    files: [member.sh, pillarbox.toml]
