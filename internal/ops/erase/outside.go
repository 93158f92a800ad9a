package erase

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"pillarbox/internal/core/terminal"
)

// outsidePlaces returns the places in which Dovecot still has data of the erased accounts, beyond the erased path.
func (t Target) outsidePlaces(ctx context.Context) (places []Place) {
	accounts := t.Accounts
	if len(accounts) == 0 {
		accounts = []Account{{Path: t.Path}}
	}
	add := func(p Place) {
		if !slices.Contains(places, p) {
			places = append(places, p)
		}
	}
	for _, a := range accounts {
		parts, err := t.Dovecot.Outside(ctx, a.Path, t.Path)
		if err != nil {
			return append(places, Place{Name: "Dovecot's other directories", State: Unknown, Detail: terminal.OneLine(err)})
		}
		for _, part := range parts {
			p := Place{Name: fmt.Sprintf("Dovecot's %s in %s", part.Name, part.Path), State: Unknown}
			switch _, err := os.Lstat(part.Path); {
			case errors.Is(err, fs.ErrNotExist):
				continue
			case err != nil:
				p.Detail = terminal.OneLine(err)
			case part.Shared:
				p.Detail = "it lies outside the account, and other users may share it"
			case part.IsMail:
				p.State, p.Detail = Present, "this mail lies outside the account; remove it"
			default:
				p.Detail = "it lies outside the account, and can have subjects and addresses; remove it on each mail host"
			}
			add(p)
		}
	}
	return places
}
