package access

import (
	"regexp"
	"strings"

	"pillarbox/mon/healthcode"
	"pillarbox/mon/monapi"
)

// Concealed replaces a text that a token may not see.
const Concealed = "the details name something outside the token's domains; an admin of the store finds them in the dashboard's log"

// words matches a quoted string, or else a word.
var words = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|[^\s"]+`)

// Conceal returns an error's text, a note or a path as the token may see it. For a token with domains, a text
// passes only if each path and address in it belongs to those. Point is the mount point.
func (g Grant) Conceal(text, point string) string {
	if g.WholeStore() {
		return text
	}
	for _, word := range words.FindAllString(text, -1) {
		word = strings.TrimRight(strings.TrimLeft(word, `"'(`), `"'),.:;`)
		if !strings.ContainsAny(word, "/@") {
			continue
		}
		if path := strings.TrimPrefix(strings.TrimPrefix(word, point+"/"), "/"); !g.Covers(path) {
			return Concealed
		}
	}
	return text
}

// SeesCheck reports whether a health check counts for the token. Those that the customers cause do not count for one with domains.
func (g Grant) SeesCheck(c monapi.HealthCheck) bool {
	isCustomers := c.Code == string(healthcode.QuotaNearFull) || c.Code == string(healthcode.HomeNotAccount) || c.Code == string(healthcode.RestoreUnfinished)
	return g.WholeStore() || !isCustomers
}
