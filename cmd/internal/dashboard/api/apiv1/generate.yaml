package: apiv1
output: api.gen.go
generate:
  models: true
  std-http-server: true
compatibility:
  always-prefix-enum-values: true
output-options:
  name-normalizer: ToCamelCaseWithInitialisms
