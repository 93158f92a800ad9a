package main

import (
	"slices"
	"testing"
	"time"

	"pillarbox/mon/monapi"
)

var auditTexts = map[string]string{
	"trash set 274877906945 /example.org/alice 2592000 --defer=true --parent=3":  "trash set /example.org/alice 30d",
	`trash set 5 "/example.org/a b" 0`:                                           `trash set "/example.org/a b" off (immediate)`,
	"trash unset 274877906945 --defer=true --parent=3 --path=/example.org/alice": "trash rm /example.org/alice",
	"hold set 274877906945 /example.org/alice 220924800 0 3 1 --defer=true":      "hold set /example.org/alice --keep=2557d",
	"hold set 3 /example.org 0 2211580800 1 --defer=true":                        "hold set /example.org --until=" + time.Unix(2211580800, 0).Format(time.RFC3339),
	"hold lock 274877906945 --path=/example.org/alice":                           "hold lock /example.org/alice",
	"hold rm 5":                             "hold rm inode=5",
	"tier set 1 / 172800 data":              "tier set / data 2d",
	"tier set 1 / 0":                        "tier set / off",
	"tier unset 3 --path=/example.org":      "tier rm /example.org",
	"pool rule set 3 /a.org cold --force":   "pool set /a.org cold --force",
	"pool rule rm /a.org 3":                 "pool rm /a.org",
	"backup max-age 36h0m0s":                "backup max-age 36h",
	"s3 quota set bob 5000000000":           "s3 quota set bob 5GB",
	"s3 grant b bob read --dir=5":           "s3 grant b bob read",
	"quota set /mail/a.org 1073741824":      "quota set /mail/a.org 1GiB",
	"quota set /mail/a.org 1073741825":      "quota set /mail/a.org 1073741825B",
	"quota set /mail/a.org 0 --files=0":     "quota set /mail/a.org unlimited --files=0",
	"image create /mail/vm/a/disk 16777216": "image create /mail/vm/a/disk 16MiB",
	"alerts set --secret=REDACTED":          "alerts set",
	`host set "--host={\"name\":\"s1\",\"credentials\":[\"admin.s1\"],\"jobs\":[{\"kind\":\"backup\",\"place\":\"/backup\",\"credential\":\"admin.s1\"}]}"`: "host set s1 --credentials=admin.s1 --job=backup:/backup",
}

func TestAuditText(t *testing.T) {
	for entry, want := range auditTexts {
		if got := auditText(entry); got != want {
			t.Errorf("%s is shown as %s, want %s", entry, got, want)
		}
	}
	for _, entry := range []string{"", "set noout", "quota set /mail/a.org --files=9", "trash set x y z", `host set "--host={\"name\":...`, "s3 key create bob --secret-key=REDACTED"} {
		if got := auditText(entry); got != entry {
			t.Errorf("%s is shown as %s, want no change", entry, got)
		}
	}
}

func FuzzSplitCommand(f *testing.F) {
	for entry := range auditTexts {
		f.Add(entry, "a \"b\"\xff")
	}
	f.Fuzz(func(t *testing.T, first, second string) {
		if auditText(first) == "" && first != "" {
			t.Errorf("%q is not shown", first)
		}
		want := []string{first, second}
		if got, ok := splitCommand(monapi.CommandText(want...)); !ok || !slices.Equal(got, want) {
			t.Errorf("%q is split into %q, %t", want, got, ok)
		}
	})
}
