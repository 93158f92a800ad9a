package layout

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pillarbox/internal/core/maildir"
)

// maySpellMailNames lists the directories and files that TestMailNamesAreInOnePackage skips.
var maySpellMailNames = []string{
	"internal/core/maildir",
	"cmd/internal/bench", "internal/sim", // they imitate a mail server
	"internal/mailserver/dovecot/mailbox.go", // the defaults of Dovecot's settings
}

func TestMailNamesAreInOnePackage(t *testing.T) {
	found := 0
	eachFile(t, func(file string, parsed *ast.File) {
		names := mailNamesIn(parsed)
		found += len(names)
		if len(names) > 0 && !slices.ContainsFunc(maySpellMailNames, func(dir string) bool { return within(file, dir) }) {
			t.Errorf("%s spells %q; use a role or a name from internal/core/maildir", file, names)
		}
	})
	if found == 0 {
		t.Error("no file has a mail server's names, not even in internal/core/maildir")
	}
}

func TestMailNamesAreFound(t *testing.T) {
	for code, want := range map[string]bool{
		`dir + "/dovecot-uidlist"`:                   true,
		`compile("^(a|cyrus\\.index)$")`:             true,
		`name + ":2,S"`:                              true,
		`strings.HasPrefix(n, "dovecot")`:            true,
		`d == "cur" || d == "new"`:                   true,
		`[]string{"new", "cur"}`:                     true,
		`func() { switch d { case "cur", "new": } }`: true,
		`join(folder, "cur")`:                        false,
		`start("dovecot", "dovecot.conf")`:           false,
		`"cannot read dovecot-uidlist"`:              false,
	} {
		parsed, err := parser.ParseExpr(code)
		if err != nil {
			t.Fatal(err)
		}
		if got := mailNamesIn(parsed); (len(got) > 0) != want {
			t.Errorf("found %q in %s", got, code)
		}
	}
}

// mailNamesIn finds the names of mail servers' files in code. A path may name one part of a
// Maildir, but a list or a condition with both cur and new defines a message.
func mailNamesIn(code ast.Node) (names []string) {
	ast.Inspect(code, func(node ast.Node) bool {
		var together []string
		switch n := node.(type) {
		case *ast.ImportSpec, *ast.Field: // a field's tag
			return false
		case *ast.BasicLit:
			names = append(names, slices.DeleteFunc(literals(n), func(s string) bool { return !hasMailName(s) })...)
		case *ast.BinaryExpr:
			together = literals(n)
		case *ast.CompositeLit:
			together = literals(n.Elts...)
		case *ast.CaseClause:
			together = literals(n.List...)
		case *ast.CallExpr:
			together = literals(n.Args...)
			if f, ok := n.Fun.(*ast.SelectorExpr); ok && f.Sel.Name == "HasPrefix" && slices.ContainsFunc(together, serverPrefix.MatchString) {
				names = append(names, together...)
			}
		}
		if slices.Contains(together, "cur") && slices.Contains(together, "new") {
			names = append(names, "cur and new")
		}
		return true
	})
	return names
}

// literals returns the strings among some expressions and their operands.
func literals(list ...ast.Expr) (texts []string) {
	for _, expr := range list {
		switch e := expr.(type) {
		case *ast.BinaryExpr:
			texts = append(texts, literals(e.X, e.Y)...)
		case *ast.BasicLit:
			if text, err := strconv.Unquote(e.Value); err == nil && e.Kind == token.STRING {
				texts = append(texts, text)
			}
		}
	}
	return texts
}

var (
	serverPrefix = regexp.MustCompile(`^\.?(dovecot|courier|cyrus)`)
	fileName     = regexp.MustCompile(`[\w.-]+`)
	// namesWithoutRole are directories and parts of names.
	namesWithoutRole = append([]string{
		maildir.DboxFolders, maildir.DboxMails, maildir.DboxAltLink, maildir.MboxIndexes, maildir.CourierKeywords,
		maildir.SdboxPrefix, "m.", maildir.TempPrefix,
	}, maildir.SearchIndexDirs...)
)

// hasMailName examines a name, a path or a regular expression. Text with spaces is for people.
func hasMailName(text string) bool {
	if strings.Contains(text, " ") {
		return false
	}
	names := fileName.FindAllString(strings.ReplaceAll(text, `\.`, "."), -1)
	return strings.Contains(text, maildir.FlagsMark) || slices.ContainsFunc(names, func(name string) bool {
		return maildir.HasRole(name, maildir.Metadata|maildir.Lock|maildir.SearchIndex|maildir.Sieve) ||
			maildir.IsDeletedFolder(name) || slices.Contains(namesWithoutRole, name)
	})
}
