package doctor

import (
	"fmt"
	"slices"
	"testing"

	"pillarbox/internal/mailserver/postfix"
)

func TestSampleHasTheOddEntry(t *testing.T) {
	var table []postfix.Mailbox
	for i := range 1000 {
		table = append(table, postfix.Mailbox{Address: fmt.Sprintf("u%d@d%d.test", i, i%50), Path: fmt.Sprintf("d%d.test/%d/u%d/Maildir/", i%50, i%10, i)})
	}
	table[777].Path = "d27.test/7/u777/Maildir"
	if got := sampleMailboxes(table); len(got) != tracedPerSource || !slices.Contains(got, sample{address: "u777@d27.test", listed: true}) {
		t.Errorf("got %v", got)
	}
}
