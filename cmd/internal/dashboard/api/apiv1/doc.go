// Package apiv1 is the description of the dashboard's API, and the routes and types that are generated from it.
package apiv1

import _ "embed"

//go:generate go run github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen@v2.9.0 -config generate.yaml openapi.yaml

// OpenAPI is the description.
//
//go:embed openapi.yaml
var OpenAPI []byte
