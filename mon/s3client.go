package mon

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"pillarbox/internal/core/moncmd"
	"pillarbox/mon/internal/access"
	"pillarbox/mon/internal/s3users"
	"pillarbox/objstore"
)

// S3Client reads S3 users. It is a function that sends a command to a monitor
// and decodes the JSON response into answer.
type S3Client func(ctx context.Context, words []string, options map[string]string, answer any) error

// S3Client returns a client of this monitor.
func (m *Monitor) S3Client() S3Client {
	return func(ctx context.Context, words []string, options map[string]string, answer any) error {
		res, err := m.Command(ctx, words, options)
		if err != nil {
			return err
		}
		b, err := json.Marshal(res)
		if err != nil {
			return err
		}
		return json.Unmarshal(b, answer)
	}
}

// Find returns the user with this ID, access key or email address, if there is
// one, with its secrets. The result may contain other users too.
func (c S3Client) Find(ctx context.Context, by S3Index, name string) (users []S3User, err error) {
	if len(name) > s3users.MaxLookup || !utf8.ValidString(name) {
		return nil, nil
	}
	if by == S3ByEmail {
		name = strings.ToLower(name)
	}
	err = moncmd.S3Keys.Send(ctx, c, moncmd.S3Query{By: string(by), Name: name}, &users)
	return users, err
}

// List returns all users without their secrets, sorted by ID. A user that
// changes meanwhile appears in its old or new state.
func (c S3Client) List(ctx context.Context) ([]S3User, error) {
	return c.pages(ctx, moncmd.S3UserList, S3ByID)
}

// Keys is like List, but includes the secrets.
func (c S3Client) Keys(ctx context.Context) ([]S3User, error) {
	return c.pages(ctx, moncmd.S3Keys, S3ByID)
}

// Unbound is like Keys, but may omit users whose grants are all bound to directories.
func (c S3Client) Unbound(ctx context.Context) ([]S3User, error) {
	return c.pages(ctx, moncmd.S3Keys, s3users.Unbound)
}

func (c S3Client) pages(ctx context.Context, list moncmd.Command[moncmd.S3Query], by S3Index) ([]S3User, error) {
	return s3users.AllPages(func(after string) (page []S3User, err error) {
		err = list.Send(ctx, c, moncmd.S3Query{By: string(by), After: &after}, &page)
		return page, err
	})
}

// Version returns an opaque string that differs after every change of a user.
func (c S3Client) Version(ctx context.Context) (string, error) {
	var version json.RawMessage // from the first release, the users themselves
	err := moncmd.S3Version.Send(ctx, c, moncmd.None{}, &version)
	return string(version), err
}

// S3GrantDirOption is the option of "s3 grant" that holds the directory's inode number.
const S3GrantDirOption = moncmd.GrantDirOption

// S3BindCommand is the command with which a gateway binds a grant to its directory.
func S3BindCommand(user, name string, dir objstore.Ino) []string {
	words, _ := moncmd.S3Bind.Encode(moncmd.Binding{User: user, Bucket: name, Dir: dir})
	return words
}

// IsS3BindCommand reports whether words is an S3BindCommand. Clients may send it,
// because it can only narrow a grant.
func IsS3BindCommand(words []string) bool {
	return len(words) > len(moncmd.S3Bind.Words()) && moncmd.S3Bind.Begins(words)
}

// AuditLog returns the entries since a time, oldest first. Unless last is 0, it returns only so many.
func (c S3Client) AuditLog(ctx context.Context, since time.Time, last int) ([]AuditEntry, error) {
	entries := []AuditEntry{}
	for before, more := "", true; more; {
		var page []AuditEntry
		if err := moncmd.AuditList.Send(ctx, c, moncmd.AuditPage{Before: before}, &page); err != nil {
			return nil, err
		}
		more = len(page) == access.AuditPage
		for _, e := range page {
			early := e.Time.Before(since) // perhaps only by a wrong clock
			if early && time.Unix(0, access.AuditPosition(e.ID)).Before(since) || last > 0 && len(entries) == last {
				more = false
				break
			}
			if !early {
				entries = append(entries, e)
			}
			before = e.ID
		}
	}
	slices.Reverse(entries)
	return entries, nil
}
