package layout

import (
	"go/ast"
	"regexp"
	"testing"
)

// dovecotWord matches Dovecot's programs, and its settings for the storage of mail.
var dovecotWord = regexp.MustCompile(`^(doveconf|doveadm|mail_(location|driver|home|fsync|plugins|uid|gid|\w*path|attachment_\w+)|mailbox_list_\w+|sieve_dir|LAYOUT)(=.*)?$`)

func TestDovecotIsAskedInOnePlace(t *testing.T) {
	const owner, recognizesPrograms = "internal/mailserver", "fusefs/caller"
	found := 0
	eachFile(t, func(file string, parsed *ast.File) {
		ast.Inspect(parsed, func(node ast.Node) bool {
			literal, isLiteral := node.(*ast.BasicLit)
			if !isLiteral {
				return true
			}
			for _, text := range literals(literal) {
				if !dovecotWord.MatchString(text) {
					continue
				}
				found++
				if !within(file, owner) && !within(file, recognizesPrograms) {
					t.Errorf("%s spells %q; take the fact from %s", file, text, owner)
				}
			}
			return false
		})
	})
	if found == 0 {
		t.Errorf("no file names Dovecot's settings, not even in %s", owner)
	}
}
