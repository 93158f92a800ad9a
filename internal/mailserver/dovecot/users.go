package dovecot

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// User is an entry of the userdb.
type User struct {
	Name string
	// Directories have the user's name in place of the plain variables. Hashes and substrings stay variables.
	Directories []Path
}

// plainVariable matches a whole name, its local part or its domain, in the syntax of 2.3 or 2.4.
var plainVariable = regexp.MustCompile(`%L?([und])|%\{(?:user *\| *)?(u)ser(name)?(?: *\| *lower)? *\}|%\{(?:user *\| *)?(d)omain(?: *\| *lower)? *\}`)

// ParseUsers parses the output of doveadm user -u for several users.
func (d *Settings) ParseUsers(text string) (users []User) {
	for _, entry := range strings.Split("\n"+text, "\nuserdb: ")[1:] {
		name, fields, _ := strings.Cut(entry, "\n")
		u := User{name, d.WithUser(fields).Directories()}
		for i := range u.Directories {
			u.Directories[i].Path = filepath.Clean(expand(u.Directories[i].Path, name))
		}
		users = append(users, u)
	}
	return users
}

func expand(path, user string) string {
	local, domain, _ := strings.Cut(user, "@")
	return plainVariable.ReplaceAllStringFunc(path, func(variable string) string {
		switch strings.Join(plainVariable.FindStringSubmatch(variable)[1:], "") {
		case "u":
			return user
		case "d":
			return domain
		}
		return local
	})
}

// Uses reports whether the user's home or personal mail lies at or below a directory, whose path
// has no links. A name with a variable matches any name.
func (u User) Uses(dir string) bool {
	want := strings.Split(dir, "/")
	return slices.ContainsFunc(u.Directories, func(p Path) bool {
		fixed, err := filepath.EvalSymlinks(p.Fixed())
		if err != nil {
			fixed = p.Fixed()
		}
		names := strings.Split(fixed+strings.TrimPrefix(p.Path, p.Fixed()), "/")
		same := func(name, wanted string) bool { return name == wanted || strings.Contains(name, "%") }
		return p.OwnedByUser() && len(names) >= len(want) && slices.EqualFunc(names[:len(want)], want, same)
	})
}

// OwnedByUser reports whether the path is a user's home or personal mail.
func (p Path) OwnedByUser() bool { return p.Kind == Home || p.Kind == Mail && p.Personal() }

// creationTime ends the name of a home that iRedMail has created.
var creationTime = regexp.MustCompile(`-\d{4}(\.\d\d){5}$`)

// GuessUser guesses a login name from the path of a home or its Maildir, relative to the top of the mail.
// The domain is the first directory with a dot, or else the home's parent, unless that may be a hash.
func GuessUser(home string) string {
	names := strings.Split(home, "/")
	if len(names) > 1 && slices.Contains(maildir.RootNames, names[len(names)-1]) {
		names = names[:len(names)-1]
	}
	user, above := creationTime.ReplaceAllString(names[len(names)-1], ""), names[:len(names)-1]
	isDomain := func(name string) bool { return strings.Contains(strings.Trim(name, "."), ".") }
	switch i := slices.IndexFunc(above, isDomain); {
	case strings.Contains(user, "@"):
	case i >= 0:
		return user + "@" + above[i]
	case user == filepath.Base(home) && len(above) > 0 && len(above[len(above)-1]) > 2:
		return user + "@" + above[len(above)-1]
	}
	return user
}

// UserNames lists the login names that the absolute path of an account suggests.
func UserNames(account string) []string {
	name, domain := filepath.Base(account), filepath.Dir(account)
	if strings.Contains(name, "@") {
		return []string{name}
	}
	for objstore.IsHashName(filepath.Base(domain)) && domain != filepath.Dir(domain) {
		domain = filepath.Dir(domain)
	}
	domain = filepath.Base(domain)
	names := []string{name + "@" + domain, name}
	if guess := GuessUser(domain + "/" + name); !slices.Contains(names, guess) {
		names = append(names, guess)
	}
	return names
}
