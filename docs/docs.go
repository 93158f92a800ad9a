// Package docs holds the pages of the manual that the program itself quotes.
package docs

import _ "embed" // for the pages

// Health declares each health code with its remedy.
//
//go:embed reference/health.md
var Health string
