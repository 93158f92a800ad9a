package mailexport

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/migrate/mailimport"
)

// hiddenName matches the names of files that Thunderbird ignores or shows as empty, or that Windows cannot create.
var hiddenName = regexp.MustCompile(`(?i)[;#:*?"<>|\\\x00-\x1f]|%[0-9a-f]{2}|^\.|[~ .]$|^$|^feeditems_error|^(con|nul|aux|prn|(com|lpt)\d)$|\.(msf|dat|toc|snm)$`)

func wantShown(t *testing.T, file string) {
	t.Helper()
	for level := range strings.SplitSeq(file, ".sbd/") {
		if hiddenName.MatchString(level) || strings.Contains(level, "/") || len(utf16.Encode([]rune(level))) > 55 {
			t.Errorf("Thunderbird would not show the mail in %q", file)
		}
	}
}

func TestFolderNamesSuitThunderbirdAndReturn(t *testing.T) {
	long := strings.Repeat("Correspondence ", 4)
	contents := []string{"new/0", "Subject: inbox\n"}
	for i, name := range []string{
		"#Important", "#Important.Tax", "Re: contract", "Re_ contract", "Re? contract", `The "big" <deal>`, "* A|B;C", "old~", "Bills ", "Aux", "Work", "work",
		long + "2024", long + "2025", long + "2026", long + "2026." + long, strings.Repeat("📬", 28), "SHA256SUMS", "feeditems_error", "A&-B", "100%", "a%20b",
		"maildirfolder", "dovecot-keywords", "table_of_contents", "subscriptions", strings.Repeat("ab", 16), "cur", "Mail",
	} {
		contents = append(contents, fmt.Sprintf(".%s/new/%d", maildir.EncodeName(name), i+1), "Subject: "+name+"\n")
	}
	top := newMaildir(t, contents...)
	report, dir := unpacked(t, top, quiet)
	for _, f := range report.Folders {
		wantShown(t, f.File)
	}
	o := mailimport.Defaults(dir, t.TempDir()+"/Maildir")
	o.State, o.Refuse = t.TempDir()+"/journal", true
	_, err := mailimport.Run(t.Context(), o)
	must(t, err)
	if got, want := view(t, o.Dst), view(t, top); !slices.Equal(got, want) {
		t.Errorf("the import has:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func FuzzFolderNames(f *testing.F) {
	f.Add("Re: contract", "re_ contract", "#1")
	f.Add("", "..", "inbox")
	f.Fuzz(func(t *testing.T, a, b, c string) {
		l := listing{}
		for i, levels := range [][]string{{a}, {b}, {a, c}, {c, b, a}} {
			for j := range levels {
				levels[j] = strings.ToValidUTF8(levels[j], "_")
			}
			l[fmt.Sprint(i)] = &folder{id: fmt.Sprint(i), levels: levels}
		}
		seen := map[string]bool{}
		for _, m := range withFiles(l) {
			wantShown(t, m.file)
			if seen[strings.ToLower(m.file)] {
				t.Errorf("two folders are named %q", m.file)
			}
			seen[strings.ToLower(m.file)] = true
		}
	})
}

func TestEditedManifestStaysInTheMaildir(t *testing.T) {
	_, dir := unpacked(t, newMaildir(t, "new/1", "Subject: 1\n", ".A/new/2", "Subject: 2\n", ".B/new/3", "Subject: 3\n"), quiet)
	run := func(manifest string) (string, error) {
		must(t, os.WriteFile(filepath.Join(dir, mailimport.ManifestFile), []byte(manifest), 0o600))
		o := mailimport.Defaults(dir, t.TempDir()+"/Maildir")
		o.State, o.Refuse = t.TempDir()+"/journal", true
		_, err := mailimport.Run(t.Context(), o)
		return o.Dst, err
	}
	dst, err := run("\ufeff{\"folders\":\r\n{\"A\": [\"/../../other\"], \"B\": [\"New name\"]}}\r\n")
	if err != nil || !isMaildir(dst+"/.A") || !isMaildir(dst+"/.New name") {
		t.Errorf("%v: %q", err, view(t, dst))
	}
	if _, err := run(`{"folders": {"A"`); err == nil {
		t.Error("a truncated manifest is accepted")
	}
}

func TestMessageThatUnpacksWithoutEnd(t *testing.T) {
	endless := "\x28\xb5\x2f\xfd\x00\x38" + strings.Repeat("\x02\x00\x10a", 1<<19) // zstd for 64 GiB
	report, _ := unpacked(t, newMaildir(t, "new/1", endless, "new/2", "Subject: hello\n"), quiet)
	if report.Messages != 1 || len(report.Failed) != 1 || !strings.Contains(report.Failed[0].Reason, "limit of 256 MiB") {
		t.Errorf("%+v", report)
	}
}

func TestScriptsAndTheirLinks(t *testing.T) {
	top, other := newMaildir(t, "new/1", "text\n"), t.TempDir()+"/theirs.sieve"
	home := filepath.Dir(top)
	must(t, errors.Join(os.Mkdir(home+"/sieve", 0o700), os.WriteFile(other, []byte("another user's"), 0o600),
		os.WriteFile(home+"/sieve/away.sieve", []byte("keep;"), 0o600), os.WriteFile(home+"/sieve/a:b.sieve", nil, 0o600), os.WriteFile(home+"/sieve/away.svbin", nil, 0o600),
		os.Symlink("sieve/away.sieve", home+"/.dovecot.sieve"), os.Symlink(other, home+"/sieve/link.sieve")))
	report, dir := unpacked(t, home, quiet)
	text, err := os.ReadFile(dir + "/Sieve.scripts/away.sieve")
	want := []Script{{File: "Sieve.scripts/a_b.sieve"}, {File: "Sieve.scripts/away.sieve", Active: true}}
	if err != nil || string(text) != "keep;" || !slices.Equal(report.Scripts, want) || len(report.Skipped) != 1 {
		t.Errorf("%q, %v, %+v", text, err, report)
	}
	must(t, errors.Join(os.RemoveAll(home+"/sieve"), os.Remove(home+"/.dovecot.sieve"), os.Symlink(other, home+"/.dovecot.sieve"), os.Symlink(filepath.Dir(other), home+"/sieve")))
	if report, _ := unpacked(t, home, quiet); len(report.Scripts) != 0 || len(report.Skipped) != 2 {
		t.Errorf("with links to another user's scripts: %+v", report)
	}
}

func TestTagsWithoutNames(t *testing.T) {
	report, _ := unpacked(t, newMaildir(t, "cur/1:2,Sa", "text\n"), quiet)
	if report.Messages != 1 || len(report.Warnings) != 1 {
		t.Errorf("%+v", report)
	}
}
