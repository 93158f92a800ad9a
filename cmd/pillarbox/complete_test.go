package main

import (
	"strings"
	"testing"
)

func TestCompletion(t *testing.T) {
	for line, want := range map[string]string{
		"sta":                     "status stats",
		"write-":                  "",
		"s3 user s":               "suspend",
		"help clu":                "cluster",
		"help --a":                "--all",
		"help pool mig":           "migrate",
		"osd --to":                "--token --token-file",
		"up /mail --dirsync --se": "--settings",
		"up --ready":              "",
		"osd --data ":             "",
		"osd --data -":            "",
		"up -- -":                 "",
		"umount ":                 "",
	} {
		var out strings.Builder
		code := run(t.Context(), strings.Split("pillarbox complete-words -- "+line, " "), &out, &out)
		var words []string
		for candidate := range strings.Lines(out.String()) {
			word, _, _ := strings.Cut(candidate, "\t")
			words = append(words, word)
		}
		if got := strings.Join(words, " "); code != exitOK || got != want {
			t.Errorf("%q: exit code %d and %q, want %q", line, code, got, want)
		}
	}
}
