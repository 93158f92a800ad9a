package dashboard

import (
	"bytes"
	"embed"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"time"

	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/internal/host/version"
	"pillarbox/internal/ops/access"
)

//go:embed templates
var templateFiles embed.FS

// frame is the part of a page that templates/layout.html shows.
type frame struct {
	Title   string
	Section string        // the entry of the navigation; "" before the login
	Refresh time.Duration // how often the browser fetches the page's live parts
	Health  healthView

	Token access.Grant

	FSID, Version string
	SingleNode    bool
}

func (f *frame) layout() *frame { return f }

// page is the data of a template.
type page interface{ layout() *frame }

func (s *server) frameOf(c desk.Caller, snap *snapshot, section string) frame {
	return frame{
		Title: section, Section: section, Refresh: max(s.poller.interval, time.Second), Health: healthFor(c.Grant, snap.reading, s.store.admin.SingleNode()),
		Token: c.Grant,
		FSID:  s.store.fsid, Version: version.String(), SingleNode: s.store.admin.SingleNode(),
	}
}

// parsePages combines each page's template with the layout.
func parsePages() (map[string]*template.Template, error) {
	files, err := fs.Glob(templateFiles, "templates/*.html")
	if err != nil {
		return nil, err
	}
	pages := map[string]*template.Template{}
	for _, file := range files {
		t, err := template.New("layout.html").Funcs(templateFuncs()).ParseFS(templateFiles, "templates/layout.html", "templates/parts/*.html", file)
		if err != nil {
			return nil, fmt.Errorf("parse %s: %w", file, err)
		}
		pages[strings.TrimSuffix(path.Base(file), ".html")] = t
	}
	return pages, nil
}

func (s *server) render(w http.ResponseWriter, status int, name string, data page) {
	var html bytes.Buffer
	if err := s.pages[name].Execute(&html, data); err != nil {
		s.log.Error("cannot render a page", "page", name, "err", err)
		http.Error(w, "The page cannot be rendered; see the dashboard's log.", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = html.WriteTo(w) // fails only if the browser has left
}

type errorPage struct {
	frame
	Err error
}

func (s *server) refuse(w http.ResponseWriter, c desk.Caller, err error) {
	status, _ := desk.Classify(err)
	s.render(w, status, "error", &errorPage{s.frameOf(c, s.poller.current(time.Now()), "Accounts"), err})
}
