package dashboard

import (
	"embed"
	"html/template"
	"log/slog"
	"net/http"
	"net/url"
)

//go:embed static
var staticFiles embed.FS

const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; frame-ancestors 'none'; base-uri 'none'"

const maxForm = 16 << 10

type server struct {
	store    *store
	poller   *poller
	sessions *sessions
	index    *accountIndex
	restores *restores
	pages    map[string]*template.Template
	log      *slog.Logger
}

func newServer(opt Options, st *store, p *poller, work *background, token string) (*server, error) {
	pages, err := parsePages()
	return &server{
		store: st, poller: p, pages: pages, log: opt.Log,
		sessions: newSessions(token, st.fsid, opt.TLSCert != ""),
		index:    &accountIndex{survey: st.accounts, work: work},
		restores: &restores{work: work, log: opt.Log, byAccount: map[accountName]*restoreStatus{}},
	}, err
}

// handler routes the requests. No GET request may change anything, because the
// protection against CSRF covers only the other methods.
func (s *server) handler() http.Handler {
	private := http.NewServeMux()
	private.HandleFunc("GET /{$}", s.overview)
	private.HandleFunc("GET /charts.json", s.charts)
	private.HandleFunc("GET /top", s.top)
	private.HandleFunc("GET /hosts", s.hosts)
	private.HandleFunc("GET /pools", s.pools)
	private.HandleFunc("GET /clients", s.clients)
	private.HandleFunc("GET /accounts", s.accounts)
	private.HandleFunc("GET /account", s.withAccount(s.account))
	private.HandleFunc("POST /account/quota", s.withAccount(s.setQuota))
	private.HandleFunc("POST /account/restore", s.withAccount(s.restore))
	private.HandleFunc("POST /logout", s.logout)

	public := http.NewServeMux()
	public.Handle("GET /static/", http.FileServerFS(staticFiles))
	public.HandleFunc("GET /login", s.loginForm)
	public.HandleFunc("POST /login", s.login)
	public.Handle("/", s.requireLogin(private))
	return protect(http.MaxBytesHandler(http.NewCrossOriginProtection().Handler(public), maxForm))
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
