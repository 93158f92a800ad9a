package dboxfile

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const header = "2 M1e C6b40e4d0\n"

func record(guid, text string) string {
	return fmt.Sprintf("\x01\x02N          %016X\n%s\n\x01\x03\nR6b40e4d0\nG%s\nBWork\n\n", len(text), text, guid)
}

func scan(t *testing.T, text string) (c Contents, guids []string) {
	t.Helper()
	c, err := Scan(strings.NewReader(text), int64(len(text)))
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range c.Records {
		guids = append(guids, r.GUID())
	}
	return c, guids
}

func TestScan(t *testing.T) {
	a, b, c := record("a", "one\n"), record("b", "two\n"), record("c", "")
	for name, test := range map[string]struct {
		text, guids string
		intact      bool
	}{
		"whole":               {header + a + b + c, "a b c", true},
		"no message":          {header, "", true},
		"empty":               {"", "", false},
		"other text":          {"pay us\n", "", false},
		"shifted":             {header[8:] + a + b, "a b", false},
		"truncated":           {header + a + b[:len(b)-1], "a", false},
		"longer text":         {header + strings.Replace(a, "one", "other", 1) + b, "b", false},
		"garbled date":        {header + strings.Replace(a, "R6b", "R6o", 1) + b, "b", false},
		"no GUID":             {header + record("", "one\n") + b, "b", false},
		"quoted in a text":    {header + record("a", b), "a", true},
		"across two searches": {header + strings.Repeat("\x00", searchSize-1) + a, "a", false},
	} {
		if got, guids := scan(t, test.text); strings.Join(guids, " ") != test.guids || got.IsIntact() != test.intact {
			t.Errorf("%s: got %q and intact %t, want %q and %t", name, guids, got.IsIntact(), test.guids, test.intact)
		}
	}
}

func TestWrite(t *testing.T) {
	a, b := record("a", "one\n"), record("b", "two\n")
	c, _ := scan(t, "damage"+a+"damage"+b)
	var out strings.Builder
	if err := Write(&out, time.Unix(0x6b40e4d0, 0), []Record{c.Records[0], c.Records[1].InInbox()}); err != nil {
		t.Fatal(err)
	}
	if want := header + a + strings.Replace(b, "BWork\n", "", 1); out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
	if same, err := c.Records[0].SameText(c.Records[1]); same || err != nil {
		t.Errorf("two texts of one size are the same: %t, %v", same, err)
	}
}

func FuzzScan(f *testing.F) {
	f.Add(header + record("a", "one\n") + "damage" + record("b", record("c", "")))
	f.Fuzz(func(t *testing.T, text string) {
		found, guids := scan(t, text)
		var out bytes.Buffer
		if err := Write(&out, time.Unix(1, 0), found.Records); err != nil {
			t.Fatal(err)
		}
		written, again := scan(t, out.String())
		if !written.IsIntact() || !slices.Equal(guids, again) {
			t.Fatalf("a copy of %q has %q", guids, again)
		}
		for i, r := range found.Records {
			if _, err := r.Delivery(); err != nil {
				t.Error(err)
			}
			if same, err := r.SameText(written.Records[i]); !same || err != nil || r.Size != written.Records[i].Size {
				t.Errorf("record %d differs in the copy: %v", i, err)
			}
		}
	})
}

func TestDelivery(t *testing.T) {
	of := func(text string) string {
		c, _ := scan(t, header+record("a", text))
		delivery, err := c.Records[0].Delivery()
		if err != nil {
			t.Fatal(err)
		}
		return delivery
	}
	lmtp := func(id string) string {
		return "Return-Path: <a@example.net>\nReceived: from mx\n\tby s1 with LMTP\n\tid " + id + "\n"
	}
	queued := "Received: by mx (Postfix)\n\tid 4F1\nSubject: one\n\n" + strings.Repeat("text\n", traceSize)
	for name, test := range map[string]struct {
		text string
		same bool
	}{
		"another attempt":     {lmtp("longer") + queued, true},
		"another queue entry": {lmtp("1") + strings.Replace(queued, "4F1", "4F2", 1), false},
		"another end":         {lmtp("1") + queued + "more\n", false},
	} {
		if got := of(test.text); got == "" || (got == of(lmtp("1")+queued)) != test.same {
			t.Errorf("%s: got %x", name, got)
		}
	}
	for _, text := range []string{"", "Subject: one\n\nReceived: by mx\n", lmtp("1") + "Subject: one\n\n"} {
		if of(text) != "" {
			t.Errorf("%q has a delivery", text)
		}
	}
}

func TestAttachments(t *testing.T) {
	c, _ := scan(t, header+strings.Replace(record("a", "one\n"), "\nBWork", "\nX10 20 B76 ab/cd/abcd-1 40 5 - ../../etc 50 5 - 12/34/1234-2 60\nBWork", 1))
	if got := c.Records[0].Attachments(); !slices.Equal(got, []string{"ab/cd/abcd-1", "12/34/1234-2"}) {
		t.Errorf("got %q", got)
	}
}
