package main

import (
	"fmt"
	"strings"

	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/offsite/restore"
)

// findingsText has one line for each thing that a restore cannot bring back.
func findingsText(f restore.Findings, indent string) string {
	var text strings.Builder
	for _, path := range f.LostPaths {
		text.WriteString(indent + "unreadable, because its data is missing: " + terminal.Quote(path) + "\n")
	}
	for _, line := range f.KeyErrors {
		text.WriteString(indent + "cannot decrypt " + terminal.Escape(line) + "\n")
	}
	for _, line := range f.MetadataErrors {
		text.WriteString(indent + "damaged metadata: " + terminal.Escape(line) + "\n")
	}
	return text.String()
}

// findingsSummary counts the findings, and gives their remedies.
func findingsSummary(f restore.Findings) (parts []string) {
	if f.LostFiles > 0 {
		parts = append(parts, fmt.Sprintf("%s cannot be restored, because %s data is missing or damaged", plural.Count(f.LostFiles, "file", "files"), plural.Word(f.LostFiles, "its", "their")))
	}
	if n := len(f.KeyErrors); n > 0 {
		parts = append(parts, fmt.Sprintf("%s cannot be decrypted (add the missing master keys with 'pillarbox key import')", plural.Count(n, "account", "accounts")))
	}
	if n := len(f.MetadataErrors); n > 0 {
		parts = append(parts, fmt.Sprintf("the metadata has %s (see 'pillarbox scrub')", plural.Count(n, "error", "errors")))
	}
	return parts
}
