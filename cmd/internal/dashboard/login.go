package dashboard

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/internal/ops/access"
)

const (
	sessionLifetime = 12 * time.Hour
	maxSessions     = 200 // of one token; a further login ends the oldest
)

type digest = [sha256.Size]byte

func digestOf(secret string) digest { return sha256.Sum256([]byte(secret)) }

type session struct {
	token   string // its hash, which each request checks again
	expires time.Time
}

// sessions are the logins. They end with the process.
type sessions struct {
	cookie http.Cookie // without a value

	mu   sync.Mutex
	open map[digest]session
}

func newSessions(fsid string, secure bool) *sessions {
	// Browsers share cookies between the ports of a host, so each store has its own name.
	cookie := http.Cookie{Name: "pillarbox-" + fsid, Path: "/", HttpOnly: true, Secure: secure, SameSite: http.SameSiteStrictMode}
	if secure {
		cookie.Name = "__Host-" + cookie.Name
	}
	return &sessions{cookie: cookie, open: map[digest]session{}}
}

// begin returns the cookie of a new session for the hash of a valid token.
func (s *sessions) begin(token string, now time.Time) *http.Cookie {
	cookie := s.cookie
	cookie.Value = rand.Text()
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.open, func(_ digest, old session) bool { return now.After(old.expires) })
	var own []digest
	for id, other := range s.open {
		if other.token == token {
			own = append(own, id)
		}
	}
	if len(own) >= maxSessions {
		delete(s.open, slices.MinFunc(own, func(a, b digest) int { return s.open[a].expires.Compare(s.open[b].expires) }))
	}
	s.open[digestOf(cookie.Value)] = session{token, now.Add(sessionLifetime)}
	return &cookie
}

// tokenOf returns the hash of the token with which the request's session began, or "".
func (s *sessions) tokenOf(r *http.Request, now time.Time) string {
	cookie, err := r.Cookie(s.cookie.Name)
	if err != nil {
		return ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if found := s.open[digestOf(cookie.Value)]; now.Before(found.expires) {
		return found.token
	}
	return ""
}

// end closes the request's session, and returns the cookie that clears the browser's.
func (s *sessions) end(r *http.Request) *http.Cookie {
	if cookie, err := r.Cookie(s.cookie.Name); err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.open, digestOf(cookie.Value))
	}
	cookie := s.cookie
	cookie.MaxAge = -1
	return &cookie
}

type pageHandler func(http.ResponseWriter, *http.Request, desk.Caller)

// loggedIn serves a page to the tokens that may take an action. It sends all others without a login to the form.
func (s *server) loggedIn(needs access.Action, next pageHandler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		grant, err := access.Grant{}, access.ErrBadToken
		if token := s.sessions.tokenOf(r, time.Now()); token != "" {
			grant, err = s.tokens.Check(r.Context(), token, remoteHost(r))
		}
		switch c := s.desk.As(grant, remoteHost(r)); {
		case errors.Is(err, access.ErrBadToken):
			http.Redirect(w, r, loginURL(r), http.StatusSeeOther)
		case err != nil:
			status, _ := desk.Classify(err)
			http.Error(w, sentence(err.Error())+".", status)
		case !c.May(needs):
			s.refuse(w, c, c.Allow(needs))
		default:
			next(w, r, c)
		}
	}
}

// loginURL leads back to the requested page. For a form, that is its account's page.
func loginURL(r *http.Request) string {
	next := r.URL.RequestURI()
	if r.Method != http.MethodGet {
		next = accountName(r.URL.Query().Get("name")).URL()
	}
	if r.URL.Path == "/" {
		return "/login"
	}
	return "/login?next=" + url.QueryEscape(next)
}

// ownPage returns a link if it leads to a page of the dashboard, and the overview otherwise.
func ownPage(link string) string {
	u, err := url.Parse(link)
	if err != nil || !slices.Contains([]string{"/top", "/hosts", "/pools", "/clients", "/accounts", "/account", "/account/found"}, u.Path) {
		return "/"
	}
	return (&url.URL{Path: u.Path, RawQuery: u.Query().Encode()}).String()
}

// loginPage reveals nothing about the store.
type loginPage struct {
	frame
	Next string
	Err  error
}

func (s *server) loginForm(w http.ResponseWriter, r *http.Request) {
	s.render(w, http.StatusOK, "login", &loginPage{frame: frame{Title: "Log in"}, Next: ownPage(r.FormValue("next"))})
}

func (s *server) login(w http.ResponseWriter, r *http.Request) {
	next := ownPage(r.PostFormValue("next"))
	grant, err := s.tokens.Check(r.Context(), access.Hash(strings.TrimSpace(r.PostFormValue("token"))), remoteHost(r))
	if err != nil {
		status, _ := desk.Classify(err)
		if errors.Is(err, access.ErrBadToken) {
			s.log.Warn("login with a wrong token", "from", remoteHost(r))
			status = http.StatusForbidden
		}
		s.render(w, status, "login", &loginPage{frame{Title: "Log in"}, next, err})
		return
	}
	s.log.Info("login", "token", grant.Name, "from", remoteHost(r))
	http.SetCookie(w, s.sessions.begin(grant.Hash, time.Now()))
	http.Redirect(w, r, next, http.StatusSeeOther)
}

func (s *server) logout(w http.ResponseWriter, r *http.Request) {
	http.SetCookie(w, s.sessions.end(r))
	http.Redirect(w, r, "/login", http.StatusSeeOther)
}

func remoteHost(r *http.Request) string {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	return host
}
