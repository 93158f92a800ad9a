# test/lint.sh limits the findings to files added after the first release.
version: "2"
run:
  tests: true
  allow-serial-runners: true
  build-tags: [beside, ceph, crushtool, guest, scale]
linters:
  default: standard
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
