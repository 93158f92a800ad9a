package dashboard

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

const sessionLifetime = 12 * time.Hour

type digest = [sha256.Size]byte

func digestOf(secret string) digest { return sha256.Sum256([]byte(secret)) }

// sessions are the logins. They end with the process.
type sessions struct {
	token  digest
	cookie http.Cookie // without a value

	mu      sync.Mutex
	expires map[digest]time.Time
}

func newSessions(token, fsid string, secure bool) *sessions {
	// Browsers share cookies between the ports of a host, so each store has its own name.
	cookie := http.Cookie{Name: "pillarbox-" + fsid, Path: "/", HttpOnly: true, Secure: secure, SameSite: http.SameSiteStrictMode}
	if secure {
		cookie.Name = "__Host-" + cookie.Name
	}
	return &sessions{token: digestOf(token), cookie: cookie, expires: map[digest]time.Time{}}
}

// begin returns the cookie of a new session, or nil if the token is wrong.
func (s *sessions) begin(token string, now time.Time) *http.Cookie {
	if given := digestOf(token); subtle.ConstantTimeCompare(given[:], s.token[:]) != 1 {
		return nil
	}
	cookie := s.cookie
	cookie.Value = rand.Text()
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.expires, func(_ digest, end time.Time) bool { return now.After(end) })
	s.expires[digestOf(cookie.Value)] = now.Add(sessionLifetime)
	return &cookie
}

func (s *sessions) valid(r *http.Request, now time.Time) bool {
	cookie, err := r.Cookie(s.cookie.Name)
	if err != nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return now.Before(s.expires[digestOf(cookie.Value)])
}

// end closes the request's session, and returns the cookie that clears the browser's.
func (s *sessions) end(r *http.Request) *http.Cookie {
	if cookie, err := r.Cookie(s.cookie.Name); err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.expires, digestOf(cookie.Value))
	}
	cookie := s.cookie
	cookie.MaxAge = -1
	return &cookie
}

func (s *server) requireLogin(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.sessions.valid(r, time.Now()) {
			next.ServeHTTP(w, r)
		} else {
			http.Redirect(w, r, "/login", http.StatusSeeOther)
		}
	})
}

// loginPage reveals nothing about the store.
type loginPage struct {
	frame
	Failed bool
}

func (s *server) loginForm(w http.ResponseWriter, _ *http.Request) {
	s.render(w, http.StatusOK, "login", &loginPage{frame: frame{Title: "Log in"}})
}

func (s *server) login(w http.ResponseWriter, r *http.Request) {
	cookie := s.sessions.begin(strings.TrimSpace(r.PostFormValue("token")), time.Now())
	if cookie == nil {
		s.log.Warn("login with a wrong token", "from", remoteHost(r))
		s.render(w, http.StatusForbidden, "login", &loginPage{frame{Title: "Log in"}, true})
		return
	}
	s.log.Info("login", "from", remoteHost(r))
	http.SetCookie(w, cookie)
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

func (s *server) logout(w http.ResponseWriter, r *http.Request) {
	http.SetCookie(w, s.sessions.end(r))
	http.Redirect(w, r, "/login", http.StatusSeeOther)
}

func remoteHost(r *http.Request) string {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	return host
}

// actorOf names the source of a change for the audit log.
func actorOf(r *http.Request) string { return "dashboard login from " + remoteHost(r) }
