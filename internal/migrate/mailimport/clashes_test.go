package mailimport

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"
)

// wantRefusal checks that an import names a folder and a remedy, and changes nothing, also with --force.
func wantRefusal(t *testing.T, o Options, folder string) {
	t.Helper()
	before := describe(t, o.Dst)
	for _, o.Refuse = range []bool{true, false} {
		for _, o.DryRun = range []bool{true, false} {
			_, err := Run(t.Context(), o)
			text := fmt.Sprint(err)
			if !strings.Contains(text, fmt.Sprintf("%q", folder)) || !strings.Contains(text, "pillarbox export") || errors.Is(err, ErrWouldRefuse) != o.DryRun {
				t.Errorf("dry run %v: %v", o.DryRun, err)
			}
		}
	}
	if !maps.Equal(describe(t, o.Dst), before) {
		t.Error("the destination has changed")
	}
}

func TestMaildirIsRefusedByAFolderInUse(t *testing.T) {
	for name, c := range map[string]struct{ file, theirs, mine string }{
		"another keyword":          {"dovecot-keywords", "0 kw1\n", "0 $Junk\n"},
		"a letter that is free":    {"dovecot-keywords", "0 kw1\n", "1 $Junk\n"},
		"a letter without a name":  {"dovecot-keywords", "", "0 $Junk\n"},
		"a UID list of the server": {"dovecot-uidlist", "3 V1 N1\n", "3 V2 N1\n"},
	} {
		t.Run(name, func(t *testing.T) {
			o := intoMaildir(t, "cur/1:2,", mail("x"), "new/", "", "tmp/", "", ".Work/cur/2:2,Sa", mail("y"))
			if c.theirs != "" {
				put(t, o.Src+"/.Work/"+c.file, c.theirs)
			}
			makeFolder(t, o.Dst+"/.Work")
			put(t, o.Dst+"/.Work/"+c.file, c.mine)
			wantRefusal(t, o, o.Dst+"/.Work")
		})
	}
}

func TestLaterPassChecksNewKeywords(t *testing.T) {
	o := intoMaildir(t, "cur/1:2,a", mail("x"), "new/", "", "tmp/", "", "dovecot-keywords", "0 kw1\n", "dovecot-uidlist", "3 V1 N1\n")
	imported(t, o)
	must(t, os.Remove(o.State))
	imported(t, o)

	put(t, o.Src+"/dovecot-keywords", "0 kw1\n1 kw2\n")
	put(t, o.Src+"/dovecot-uidlist", "3 V1 N22\n")
	put(t, o.Src+"/cur/2:2,b", mail("y"))
	imported(t, o)
	wantText(t, "keywords", read(t, o.Dst+"/dovecot-keywords"), "0 kw1\n1 kw2\n")

	put(t, o.Dst+"/dovecot-keywords", "0 kw1\n1 kw2\n2 $Junk\n")
	put(t, o.Src+"/dovecot-keywords", "0 kw1\n1 kw2\n2 kw3\n")
	must(t, os.Rename(o.Src+"/cur/2:2,b", o.Src+"/cur/2:2,bc"))
	wantRefusal(t, o, o.Dst)
}
