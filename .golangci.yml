# test/lint.sh appends the exclusions for the files of the first release, so "linters" must stay the last key.
version: "2"
run:
  tests: true
  allow-serial-runners: true
  relative-path-mode: gomod
  build-tags: [beside, ceph, crushtool, fio, guest, lint, scale, space]
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
linters:
  default: standard
