package maildir

import "testing"

func TestKeywordLetters(t *testing.T) {
	k := ParseKeywords("0 Junk\r\n2 $Label1\nbroken\n26 beyond\n")
	for _, c := range []struct {
		name            string
		preferred, want int
	}{{"junk", 5, 0}, {"Work", 4, 4}, {"Later", 2, 1}} {
		if got := k.Add(c.name, c.preferred); got != c.want {
			t.Errorf("%s has index %d, want %d", c.name, got, c.want)
		}
	}
	if got, want := k.String(), "0 Junk\n1 Later\n2 $Label1\n4 Work\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	for i := range k {
		k[i] = "taken"
	}
	if got := k.Add("more", 0); got != -1 {
		t.Errorf("a 27th keyword has index %d", got)
	}
}

func FuzzKeywords(f *testing.F) {
	f.Add("0 Junk\n-1 x\n25 two words\r\n")
	f.Fuzz(func(t *testing.T, text string) {
		if k := ParseKeywords(text); ParseKeywords(k.String()) != k {
			t.Errorf("%q changes when it is written again", text)
		}
	})
}
