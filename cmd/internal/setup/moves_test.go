package setup

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestParseMoves(t *testing.T) {
	for args, want := range map[string]string{
		"s1=192.0.2.1 s2=2001:DB8::0:2 s3=s3.example.org": "map[s1:192.0.2.1 s2:2001:db8::2 s3:s3.example.org]",

		"s1":                  "a server's name",
		"192.0.2.1=192.0.2.2": "a server's name",
		"s1=":                 "must be an IP address",
		"s1=192.0.2.300":      "must be an IP address",
		"s1=192.0.2.1:7100":   "without a port",
		"s1=127.0.1.1":        "cannot reach",
		"s1=a s1=b":           "twice",
		"s1=a s2=a":           "twice",
	} {
		if got := fmt.Sprint(ParseMoves(strings.Fields(args))); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", args, got, want)
		}
	}
}

func FuzzParseMoves(f *testing.F) {
	f.Add("s1=192.0.2.1 s2=2001:db8::2 s3=s3.example.org")
	f.Fuzz(func(t *testing.T, args string) {
		moves, _ := ParseMoves(strings.Fields(args))
		list := moves.monitors([]string{"old:7100"})
		if again := moves.monitors(list); !slices.Equal(again, list) {
			t.Errorf("a second run changes %q to %q", list, again)
		}
		for _, host := range moves {
			if !slices.ContainsFunc(list, func(addr string) bool { return hostOf(addr) == host && portOf(addr) == "7100" }) {
				t.Errorf("%q lacks %s", list, host)
			}
		}
	})
}
