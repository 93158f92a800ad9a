package e2e

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// tableCommand is a column of the site table.
type tableCommand struct {
	title string
	user  string // also names the subtest
	check func(*setupUser)
}

// tableCommands begins with the migration, which points Dovecot at the store.
var tableCommands = []tableCommand{
	{"migrate", "migrate", (*setupUser).migrate},
	{"import", "import", (*setupUser).importMail},
	{"export", "export", (*setupUser).export},
	{"trash restore", "trash", (*setupUser).restoreFromTrash},
	{"restore", "backup", (*setupUser).restoreFromBackup},
	{"rollback", "rollback", (*setupUser).rollBack},
	{"erase", "erase", (*setupUser).erase},
	{"hold export", "hold", (*setupUser).exportHeld},
}

func TestSiteTable(t *testing.T) {
	testSiteTable(t, func(s storageSetup) bool { return s.short })
}

func TestSiteTableDovecot23(t *testing.T) {
	harness.Long(t)
	testSiteTable(t, func(s storageSetup) bool { return !s.short && !s.v24 })
}

func TestSiteTableDovecot24(t *testing.T) {
	harness.Long(t)
	testSiteTable(t, func(s storageSetup) bool { return !s.short && s.v24 })
}

// testSiteTable runs each command on some of the sites, for a user of its own.
func testSiteTable(t *testing.T, selected func(storageSetup) bool) {
	for _, setup := range storageSetups {
		if !selected(setup) {
			continue
		}
		t.Run(setup.name, func(t *testing.T) {
			s := startSetupSite(t, setup)
			for i, command := range tableCommands {
				t.Run(command.user, func(t *testing.T) {
					if i > 0 {
						s.useStore(t)
					}
					u := &setupUser{setupSite: s, t: t, name: command.user, cell: setup.cells[command.title]}
					u.fill()
					command.check(u)
					if !strings.Contains(u.said, u.cell.says) {
						t.Errorf("the command must say %q:\n%s", u.cell.says, u.said)
					}
				})
			}
		})
	}
}

func TestSiteTableIsInManual(t *testing.T) {
	const page = "docs/reference/sites.md"
	header, rule := "| Site |", "|---|"
	for _, command := range tableCommands {
		header += fmt.Sprintf(" `%s` |", command.title)
		rule += "---|"
	}
	rows := []string{header, rule}
	for _, setup := range storageSetups {
		row := "| " + setup.title + " |"
		for _, command := range tableCommands {
			row += fmt.Sprintf(" %s |", cmp.Or(setup.cells[command.title].outcome, rightMail))
		}
		rows = append(rows, row)
	}
	text, err := os.ReadFile("../../" + page)
	ok(t, "reading the manual", err)
	if table := "\n\n" + strings.Join(rows, "\n") + "\n\n"; !strings.Contains(string(text), table) {
		t.Errorf("%s must have this table:%s", page, table)
	}
}
