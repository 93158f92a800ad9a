// Package s3 serves a store through the S3 and Swift APIs: buckets are top-level directories, keys
// are paths, and objects are files. A gateway keeps no state, so any number can serve one store.
//
// This package implements the S3 protocol. gateway.go parses a request, auth.go authenticates it, and
// ops.go selects its handler. Package internal/swiftapi implements the Swift protocol. Both use package
// objects, which stores objects and makes the access decisions.
package s3
