package dashboard

import (
	"embed"
	"html/template"
	"log/slog"
	"net/http"
	"net/url"

	"pillarbox/cmd/internal/dashboard/api"
	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/internal/ops/access"
)

//go:embed static
var staticFiles embed.FS

const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; frame-ancestors 'none'; base-uri 'none'"

const maxForm = 16 << 10

type server struct {
	store    *store
	poller   *poller
	desk     *desk.Desk
	tokens   *access.Authenticator
	sessions *sessions
	pages    map[string]*template.Template
	log      *slog.Logger
}

func newServer(opt Options, st *store, p *poller, d *desk.Desk, token string) (*server, error) {
	pages, err := parsePages()
	return &server{
		store: st, poller: p, desk: d, pages: pages, log: opt.Log,
		tokens: access.NewAuthenticator(st.admin.Command, token), sessions: newSessions(st.fsid, opt.TLSCert != ""),
	}, err
}

// handler routes the requests. No GET request may change anything, because the
// protection against CSRF covers only the other methods.
func (s *server) handler() http.Handler {
	pages := http.NewServeMux()
	pages.Handle("GET /static/", http.FileServerFS(staticFiles))
	pages.HandleFunc("GET /login", s.loginForm)
	pages.HandleFunc("POST /login", s.login)
	pages.HandleFunc("POST /logout", s.logout)

	pages.Handle("GET /{$}", s.loggedIn(access.ViewHealth, s.overview))
	pages.Handle("GET /charts.json", s.loggedIn(access.ViewStore, s.charts))
	pages.Handle("GET /top", s.loggedIn(access.ViewStore, s.top))
	pages.Handle("GET /hosts", s.loggedIn(access.ViewStore, s.hosts))
	pages.Handle("GET /pools", s.loggedIn(access.ViewStore, s.pools))
	pages.Handle("GET /clients", s.loggedIn(access.ViewStore, s.clients))
	pages.Handle("GET /accounts", s.loggedIn(access.ViewUsage, s.accounts))
	pages.Handle("GET /account", s.loggedIn(access.ViewUsage, withAccount(s.account)))
	pages.Handle("POST /account/quota", s.loggedIn(access.SetQuota, withAccount(s.setQuota)))
	pages.Handle("POST /account/search", s.loggedIn(access.ViewMail, withAccount(s.search)))
	pages.Handle("GET /account/found", s.loggedIn(access.ViewMail, withAccount(s.found)))
	pages.Handle("POST /account/restore", s.loggedIn(access.RestoreMail, withAccount(s.restore)))

	all := http.NewServeMux()
	all.Handle("/api/", api.Server{Desk: s.desk, Tokens: s.tokens, Health: s.apiHealth, Log: s.log}.Handler())
	all.Handle("/", http.MaxBytesHandler(pages, maxForm))
	return protect(http.NewCrossOriginProtection().Handler(all))
}

// protect sets the security headers, and refuses DNS rebinding. With TLS, the
// browser's check of the certificate does that.
func protect(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		if r.TLS == nil && !isLoopback((&url.URL{Host: r.Host}).Hostname()) {
			http.Error(w, "Without TLS, open the dashboard as localhost or by a loopback address.", http.StatusMisdirectedRequest)
			return
		}
		next.ServeHTTP(w, r)
	})
}
