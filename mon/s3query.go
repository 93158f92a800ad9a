package mon

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"pillarbox/objstore"
)

// Options of "s3 keys" and "s3 user ls". A monitor of the first release ignores
// them and returns all users, which S3Client accepts as a response to each.
const (
	optAfter   = "after"   // return one page of the users with a greater ID
	optBy      = "by"      // return the user that has optName in this S3Index; with optAfter, page through it
	optName    = "name"    // see optBy
	optVersion = "version" // return a string that differs after every change

	maxS3Unpaged = 3 << 20 // bytes of a response that is not paged
	maxS3Lookup  = 4 << 10 // bytes of a name that is looked up
)

var s3ListCommand = []string{"s3", "user", "ls"}

// cmdS3Keys: s3 keys; users come with their secrets.
func (m *Monitor) cmdS3Keys(ctx context.Context, _ []string, options map[string]string) (any, error) {
	s, err := m.openS3(ctx)
	if err != nil {
		return nil, err
	}
	if options[optVersion] != "" {
		return s.version, nil
	}
	list, err := s.query(ctx, options)
	if err != nil {
		return nil, err
	}
	return list, m.decryptSecrets(ctx, list)
}

// cmdS3UserList: s3 user ls; access keys come without their secrets.
func (m *Monitor) cmdS3UserList(ctx context.Context, _ []string, options map[string]string) (any, error) {
	s, err := m.openS3(ctx)
	if err != nil {
		return nil, err
	}
	list, err := s.query(ctx, options)
	for _, u := range list {
		for access := range u.Keys {
			u.Keys[access] = ""
		}
	}
	return list, err
}

func (s *s3Store) query(ctx context.Context, options map[string]string) ([]S3User, error) {
	if after, ok := options[optAfter]; ok {
		if S3Index(options[optBy]) == s3Unbound {
			return s.page(ctx, s3Unbound, after)
		}
		return s.page(ctx, S3ByID, after)
	}
	switch by := S3Index(options[optBy]); by {
	case "":
		return s.all(ctx)
	case S3ByID, S3ByKey, S3ByEmail:
		if s.table != nil && s.size <= maxS3Table {
			return s.page(ctx, S3ByID, "") // lets a gateway serve every user during a short outage
		}
		u, err := s.find(ctx, by, options[optName])
		if u == nil {
			return []S3User{}, err
		}
		return []S3User{*u}, nil
	default:
		return nil, fmt.Errorf("S3 users have no index %q: %w", by, objstore.Invalid)
	}
}

// all serves clients of the first release, which do not page.
func (s *s3Store) all(ctx context.Context) ([]S3User, error) {
	size := 0
	return allPages(func(after string) ([]S3User, error) {
		page, err := s.page(ctx, S3ByID, after)
		if err != nil {
			return nil, err
		}
		b, err := json.Marshal(page)
		if size += len(b); size > maxS3Unpaged {
			return nil, fmt.Errorf("there are too many S3 users for this client's version of Pillarbox; upgrade it: %w", objstore.Unsupported)
		}
		return page, err
	})
}

// allPages collects pages until one has no further user.
func allPages(next func(after string) ([]S3User, error)) ([]S3User, error) {
	list, after := []S3User{}, ""
	for {
		page, err := next(after)
		if err != nil {
			return nil, err
		}
		if page = slices.DeleteFunc(page, func(u S3User) bool { return u.ID <= after }); len(page) == 0 {
			return list, nil
		}
		list, after = append(list, page...), page[len(page)-1].ID
	}
}

// S3Keys returns all users with their secrets in clear text, sorted by ID.
func (m *Monitor) S3Keys(ctx context.Context) ([]S3User, error) {
	s, err := m.openS3(ctx)
	if err != nil {
		return []S3User{}, err
	}
	list, err := allPages(func(after string) ([]S3User, error) { return s.page(ctx, S3ByID, after) })
	if err != nil {
		return nil, err
	}
	return list, m.decryptSecrets(ctx, list)
}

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
	if len(name) > maxS3Lookup || !utf8.ValidString(name) {
		return nil, nil
	}
	if by == S3ByEmail {
		name = strings.ToLower(name)
	}
	err = c(ctx, S3KeysCommand, map[string]string{optBy: string(by), optName: name}, &users)
	return users, err
}

// List returns all users without their secrets, sorted by ID. A user that
// changes meanwhile appears in its old or new state.
func (c S3Client) List(ctx context.Context) ([]S3User, error) {
	return c.pages(ctx, s3ListCommand, S3ByID)
}

// Keys is like List, but includes the secrets.
func (c S3Client) Keys(ctx context.Context) ([]S3User, error) {
	return c.pages(ctx, S3KeysCommand, S3ByID)
}

// Unbound is like Keys, but may omit users whose grants are all bound to directories.
func (c S3Client) Unbound(ctx context.Context) ([]S3User, error) {
	return c.pages(ctx, S3KeysCommand, s3Unbound)
}

func (c S3Client) pages(ctx context.Context, words []string, by S3Index) ([]S3User, error) {
	return allPages(func(after string) (page []S3User, err error) {
		err = c(ctx, words, map[string]string{optBy: string(by), optAfter: after}, &page)
		return page, err
	})
}

// Version returns an opaque string that differs after every change of a user.
func (c S3Client) Version(ctx context.Context) (string, error) {
	var version json.RawMessage // from the first release, the users themselves
	err := c(ctx, S3KeysCommand, map[string]string{optVersion: "true"}, &version)
	return string(version), err
}
