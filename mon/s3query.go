package mon

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"pillarbox/internal/moncmd"
	"pillarbox/objstore"
)

const (
	maxS3Unpaged = 3 << 20 // bytes of a response that is not paged
	maxS3Lookup  = 4 << 10 // bytes of a name that is looked up
)

func (m *Monitor) cmdS3Version(ctx context.Context, _ moncmd.None) (string, error) {
	s, err := m.openS3(ctx)
	if err != nil {
		return "", err
	}
	return s.version, nil
}

// cmdS3Keys returns users with their secrets.
func (m *Monitor) cmdS3Keys(ctx context.Context, req moncmd.S3Query) ([]S3User, error) {
	s, err := m.openS3(ctx)
	if err != nil {
		return nil, err
	}
	list, err := s.query(ctx, req)
	if err != nil {
		return nil, err
	}
	return list, m.decryptSecrets(ctx, list)
}

// cmdS3UserList returns users without their secrets.
func (m *Monitor) cmdS3UserList(ctx context.Context, req moncmd.S3Query) ([]S3User, error) {
	s, err := m.openS3(ctx)
	if err != nil {
		return nil, err
	}
	list, err := s.query(ctx, req)
	for _, u := range list {
		delete(u.Keys, moncmd.TempURLSecretPrefix+u.ID)
		for access := range u.Keys {
			u.Keys[access] = ""
		}
	}
	return list, err
}

func (s *s3Store) query(ctx context.Context, req moncmd.S3Query) ([]S3User, error) {
	if req.After != nil {
		if S3Index(req.By) == s3Unbound {
			return s.page(ctx, s3Unbound, *req.After)
		}
		return s.page(ctx, S3ByID, *req.After)
	}
	switch by := S3Index(req.By); by {
	case "":
		return s.all(ctx)
	case S3ByID, S3ByKey, S3ByEmail:
		if s.table != nil && s.size <= maxS3Table {
			return s.page(ctx, S3ByID, "") // lets a gateway serve every user during a short outage
		}
		u, err := s.find(ctx, by, req.Name)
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
	return c.pages(ctx, moncmd.S3Keys, s3Unbound)
}

func (c S3Client) pages(ctx context.Context, list moncmd.Command[moncmd.S3Query], by S3Index) ([]S3User, error) {
	return allPages(func(after string) (page []S3User, err error) {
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
