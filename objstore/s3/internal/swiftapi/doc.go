// Package swiftapi serves the OpenStack Swift API on top of package objects.
package swiftapi
