package health

import (
	"regexp"
	"strings"

	"pillarbox/docs"
)

// markup matches a link, whose text is its first group, or the mark of bold text.
var markup = regexp.MustCompile(`\[([^]]*)\]\([^)]*\)|\*\*`)

// Remedy returns a code's entry in docs/reference/health.md as one line, or "" for a code of a newer
// release. Backquotes enclose commands. An entry's last paragraph may replace it on a single node.
func Remedy(code string, singleNode bool) string {
	_, text, _ := strings.Cut(docs.Health, "\n### "+code+"\n\n")
	text, _, _ = strings.Cut(text, "\n#")
	text, alone, differs := strings.Cut(strings.TrimPrefix(text, "Error. "), "\n**Single node:** ")
	if singleNode && differs {
		text = alone
	}
	return strings.Join(strings.Fields(markup.ReplaceAllString(text, "$1")), " ")
}
