package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"pillarbox/internal/adminapi"
	"pillarbox/internal/program"
	"pillarbox/objstore"
)

// mailServer describes how a mail server uses a mount.
type mailServer struct {
	Name  string   `json:"name"`
	Homes []string `json:"homes"`           // of users or their mail, possibly with variables
	Users []string `json:"users,omitempty"` // names or UIDs; empty if they come from a lookup
	units []string
}

// mailServers returns the servers that use a mount, and reports those that it cannot read.
func (h *Host) mailServers(ctx context.Context, m *mount, r *Result) (servers []mailServer) {
	for _, use := range []func(context.Context, *mount) (*mailServer, error){h.postfixUse, h.dovecotUse, h.eximUse} {
		if server, err := use(ctx, m); !r.failed(err) && server != nil {
			servers = append(servers, *server)
		}
	}
	return servers
}

// home belongs to a system user.
type home struct{ path, uid string }

// readSystemUsers returns the users whose home is in a store.
func (h *Host) readSystemUsers(ctx context.Context) (homes []home, _ error) {
	out, err := program.Output(ctx, "getent", "passwd")
	parents := map[string]bool{}
	for line := range strings.Lines(out) {
		f := strings.Split(line, ":")
		if len(f) != 7 {
			continue
		}
		parent := filepath.Dir(filepath.Clean(f[5]))
		if _, known := parents[parent]; !known {
			parents[parent] = h.inStore(parent)
		}
		if parents[parent] {
			homes = append(homes, home{resolve(f[5]), f[2]})
		}
	}
	return homes, err
}

// sampleSize bounds the accounts, and the entries of a directory, that a check reads.
const sampleSize = 200

// mailDirectories are the usual names of a user's mail, relative to the home.
var mailDirectories = []string{"Maildir", ".maildir", "mdbox", "sdbox"}

// sampleAccounts finds the first homes by their contents, at any depth. An empty account also counts.
func (m *mount) sampleAccounts() (homes []string, _ error) {
	if err := m.requireMounted(); err != nil {
		return nil, err
	}
	pending := []string{m.point}
	for visits := 0; len(pending) > 0 && len(homes) < sampleSize && visits < 5*sampleSize; visits++ {
		dir := pending[len(pending)-1]
		pending = pending[:len(pending)-1]
		entries, err := firstEntries(dir, sampleSize)
		st, statErr := stat(dir)
		if err = errors.Join(err, statErr); errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
			continue // removed, or closed to a restricted host
		} else if err != nil {
			return nil, err
		}
		if dir != m.point && (holdsMail(dir) || len(entries) == 0 && objstore.Ino(st.Ino).IsVolumeRoot()) {
			homes = append(homes, dir)
			continue
		}
		for _, e := range entries {
			if e.IsDir() && e.Name()[0] != '.' && m.depthOf(dir) < objstore.MaxVolumeDepth {
				pending = append(pending, filepath.Join(dir, e.Name()))
			}
		}
	}
	return homes, nil
}

// mailMarkers are the subdirectories that identify a home.
var mailMarkers = append([]string{"cur", "mailboxes", "mail/cur", "mail/mailboxes", "maildir/cur"}, mailDirectories...)

func holdsMail(dir string) bool {
	return slices.ContainsFunc(mailMarkers, func(name string) bool {
		info, err := os.Lstat(filepath.Join(dir, name))
		return err == nil && info.IsDir()
	})
}

// userVariable matches the user's name in the paths of Dovecot 2.3, Dovecot 2.4 and Exim.
var userVariable = regexp.MustCompile(`%[-\d.A-Z]*[un]|%\{(owner_)?user|\$\{?local_part(_data)?\b`)

// depthOf returns the depth of the user's own directory in a path. It is 0 if the path is not below the mount point.
func (m *mount) depthOf(path string) int {
	rest, ok := strings.CutPrefix(path, m.point+"/")
	if !ok {
		return 0
	}
	names := strings.Split(rest, "/")
	for i, name := range slices.Backward(names) {
		if userVariable.MatchString(name) {
			return i + 1
		}
	}
	for i, name := range names {
		if slices.Contains(mailDirectories, name) || strings.HasPrefix(name, ".") {
			return i
		}
	}
	return len(names)
}

func (h *Host) checkLayout(ctx context.Context, r *Result) {
	for _, m := range h.mounts {
		if r.failed(m.requireMounted()) {
			continue
		}
		st, err := adminapi.TrashRules.Call(ctx, adminapi.Mount(m.point), adminapi.None{})
		if r.failed(err) {
			continue
		}
		accounts, err := m.accounts()
		r.failed(err)
		accounts = slices.DeleteFunc(slices.Clone(accounts), func(dir string) bool { return !holdsMail(dir) }) // an empty one proves nothing
		m.checkBuckets(accounts, r)
		compared := false
		for _, source := range append(h.mailServers(ctx, m, r), mailServer{Name: "The store", Homes: accounts}) {
			for _, path := range source.Homes {
				depth := m.depthOf(resolve(path))
				if compared = compared || depth > 0; depth > 0 && depth != st.VolumeDepth {
					r.add(wrongDepth(source.Name, path, depth, st.VolumeDepth))
					break
				}
			}
		}
		if r.examined("homes at depth %d", st.VolumeDepth); !compared {
			r.unknown("found no home in %s or in the mail servers' settings; deliver a message and run doctor again", m.point)
		}
	}
}

func wrongDepth(source, path string, depth, want int) Finding {
	effect := "Users share one account, with its key and quota."
	if depth < want {
		effect = "A user's directories become separate accounts."
	}
	return Finding{
		Problem: fmt.Sprintf("%s has a home at depth %d (%s), but the volume depth is %d. %s", source, depth, path, want, effect),
		Advice:  fmt.Sprintf("Put the homes at depth %d, or import the mail into a new store with volume-depth %d (docs/planning.md).", want, depth),
	}
}
