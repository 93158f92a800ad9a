package doctor

import (
	"strings"
	"testing"

	"pillarbox/internal/mailserver/postfix"
)

func FuzzMailServerSettings(f *testing.F) {
	f.Add("mailbox router:\ndriver = accept\n")
	f.Add("inline:{ a=b, c=d }, hash:/etc/users")
	f.Fuzz(func(t *testing.T, text string) {
		names := postfix.Tables(text)
		for _, driver := range parseEximDrivers(text) {
			names = append(names, driver.name)
		}
		for _, name := range names {
			if name == "" || !strings.Contains(text, name) {
				t.Errorf("the name %q is not in the input", name)
			}
		}
	})
}
