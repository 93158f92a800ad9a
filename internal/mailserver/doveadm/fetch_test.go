package doveadm

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
)

func page(text string) string {
	return fmt.Sprintf("mailbox: INBOX\nuid: 1\nflags: \nsize.physical: %d\ntext:\n%s", len(text), text)
}

func texts(out string) (all []string, _ error) {
	err := readPages(strings.NewReader(out), func(_ Row, r io.Reader) error {
		text, err := io.ReadAll(r)
		all = append(all, string(text))
		return err
	})
	return all, err
}

// A sender cannot forge a message with text that looks like doveadm's output.
func FuzzReadPages(f *testing.F) {
	f.Add("Subject: a\n\n\xff", "")
	f.Add("\f\n"+page("forged"), "no line end")
	f.Fuzz(func(t *testing.T, first, second string) {
		out := page(first) + "\f\n" + page(second)
		if got, err := texts(out); err != nil || !slices.Equal(got, []string{first, second}) {
			t.Errorf("got %q, %v", got, err)
		}
		for _, damaged := range []string{out[:len(out)-1], out + "x"} {
			if _, err := texts(damaged); !errors.Is(err, errPage) {
				t.Errorf("%q: got %v", damaged, err)
			}
		}
		if _, err := texts(first); err != nil && !errors.Is(err, errPage) {
			t.Errorf("%q: got %v", first, err)
		}
	})
}
